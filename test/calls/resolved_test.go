package calls

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/steps"
)

// An operator records that a payout exists, and repeats that command. The retry must still not refund the wallet.
//
// Guarantee: S20.
func TestResolvedCallMustStillBeReached(t *testing.T) {
	t.Parallel()
	for name, resolutions := range map[string][]int{ // the number before each retry
		"twice before a retry":     {2},
		"again after a retry":      {1, 1},
		"only booked, and at once": nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			r := f.newReplica()
			var called atomic.Bool
			r.start(func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
				if called.CompareAndSwap(false, true) {
					return consumer.Permanent(calls("payout", errTimeout)(ctx, r.steps))
				}
				return f.book(ctx, tx, "gives up")
			}, withoutSetting)
			r.send("a")
			f.awaitStop()
			store, err := failures.New(f.db.Pool, failures.Config{Schema: f.db.Schema})
			require.NoError(t, err)
			resolve := func(ctx context.Context) {
				require.NoError(t, steps.Resolve(ctx, r.steps.Of(subscriber, "a"), "payout", json.RawMessage(`"receipt"`)))
			}
			retry := func() string {
				require.NoError(t, store.Retry(t.Context(), subscriber, "a"))
				return f.awaitStop()
			}

			for _, n := range resolutions {
				for range n {
					resolve(t.Context())
				}
				require.Contains(t, retry(), `without the steps ["payout"]`)
			}
			resolve(steprow.WithResolution(t.Context(), steprow.Resolution{Booked: true}))
			require.Empty(t, retry())
		})
	}
}
