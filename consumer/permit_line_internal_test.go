package consumer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A mean would lengthen the turns of all backlogs, and so the wait of a quiet stream.
func TestFewSlowMessagesLengthenNoTurn(t *testing.T) {
	t.Parallel()
	const quick, slow = 5 * time.Millisecond, 900 * time.Millisecond
	var db dbAccess
	for i := range 100 {
		took := quick
		if i%4 == 0 {
			took = slow
		}
		db.recordFirstBatch(took)
		require.Less(t, time.Duration(db.usualBatch.Load()), 2*shortSlice)
	}
	for i := range 100 {
		took := slow
		if i%4 == 0 {
			took = quick
		}
		db.recordFirstBatch(took)
	}
	require.Greater(t, time.Duration(db.usualBatch.Load()), slow*3/4, "most messages are slow now")
}
