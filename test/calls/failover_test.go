package calls

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/steps"
)

// The promoted standby knows the start of only the first half of the running calls.
func TestFailoverDuringCallsChargesAndBooksEachOnce(t *testing.T) {
	t.Parallel()
	const half = 20
	pair, err := servers.StartReplicatedPostgreSQL(t.Context(), t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, pair.Close()) })
	f := newFixtureOn(t, pgtest.On(t, pair.URL()))
	r := f.newReplica()
	var keys sync.Map // by message
	r.start(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		_, err := steps.Do(ctx, r.steps.FromContext(ctx), "charge", func(ctx context.Context, key string) (string, error) {
			first, _ := keys.LoadOrStore(m.ID, key)
			assert.Equal(t, first, key, "the provider would charge %s again", m.ID)
			return f.call(ctx, key)
		})
		if err != nil {
			return err
		}
		return f.book(ctx, tx, m.ID)
	})
	send := func(prefix string) {
		for i := range half {
			r.send(fmt.Sprint(prefix, i))
		}
	}
	send("replicated-")
	f.awaitCalls(half)
	require.NoError(t, pair.StopReplication(t.Context()))
	send("lost-")
	f.awaitCalls(2 * half)

	require.NoError(t, pair.Primary.Kill(t.Context()))
	require.NoError(t, pair.Standby.Promote(t.Context()))
	f.db.Pool.Reset() // for the test's own queries
	f.respond()

	poll.Equal(t, "the booked messages", fmt.Sprint(2*half), func() string { return f.text("select count(distinct entry)::text from %s.bookings") })
	r.awaitSettled()
	require.Equal(t, 2*half, f.count("bookings"))
	require.Zero(t, f.count("failed_messages"))
	require.LessOrEqual(t, int(f.calls.Load()), 3*half, "a call that the standby knows was repeated")
}
