package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAbortSparesItsProducersRecordsOutsideTheTransaction(t *testing.T) {
	t.Parallel()
	plain := data(2, "plain")
	plain.producer = 9
	records := encodeAll(inTransaction(9, data(1, "aborted")), plain, marker(3, 9, false))
	values, _ := read(t, &FetchResult{Records: records, aborted: []transaction{{9, 1}}}, 1)
	require.Equal(t, []string{"2:plain"}, values)
}
