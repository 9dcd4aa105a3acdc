package origin

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDerivedIDsDoNotChange(t *testing.T) {
	t.Parallel()
	require.Equal(t, "9d3dca9f-0025-85da-b699-0a50565fabd9", OfRequest("tenant", "pay", "key").Operation)
	require.Equal(t, "628bb33f-6446-8358-9825-b41be83b9cc0", OfMessage("billing", "orders", "m-1", nil).Operation)
}

// A header in any other form starts a new operation, and the derived ID of that operation is stored.
func TestOnlyAHyphenatedUUIDContinuesAnOperation(t *testing.T) {
	t.Parallel()
	const (
		id      = "0198c0de-0000-7000-8000-00000000000a"
		derived = "628bb33f-6446-8358-9825-b41be83b9cc0"
	)
	for header, want := range map[string]string{
		id:                                     id,
		"0198C0DE-0000-7000-8000-00000000000A": id,
		"0198c0de00007000800000000000000a":     derived,
		"0198c0de00007000800000000000000a----": derived,
		"{" + id + "}":                         derived,
		"urn:uuid:" + id:                       derived,
	} {
		require.Equal(t, want, OfMessage("billing", "orders", "m-1", []byte(header)).Operation, header)
	}
}

func FuzzHeader(f *testing.F) {
	uuid := regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	f.Add([]byte("0198C0DE-0000-7000-8000-00000000000a"))
	f.Add([]byte("0198c0de-0000-7000-8000-00000000000\xff"))
	f.Fuzz(func(t *testing.T, header []byte) {
		id := OfMessage("billing", "orders", "m-1", header).Operation
		require.Regexp(t, uuid, id)
		require.Equal(t, id, OfMessage("shipping", "paid", "m-2", []byte(id)).Operation)
	})
}
