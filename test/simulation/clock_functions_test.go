package simulation

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnlyNowStandsStillInATransaction(t *testing.T) {
	simulate(t, func(w *world) {
		ctx := w.t.Context()
		for range 2 { // the second transaction must not inherit the time of the first
			began := time.Now()
			tx, err := w.admin.Begin(ctx)
			require.NoError(w.t, err)
			for range 2 {
				time.Sleep(time.Minute)
				var now, statement, clock time.Time
				err = tx.QueryRow(ctx, "select now(), statement_timestamp(), clock_timestamp()").Scan(&now, &statement, &clock)
				require.NoError(w.t, err)
				assert.WithinDuration(w.t, began, now, 0)
				assert.WithinDuration(w.t, time.Now(), statement, 0)
				assert.WithinDuration(w.t, time.Now(), clock, 0)
			}
			require.NoError(w.t, tx.Commit(ctx))
		}
	})
}
