//go:build unix

package promises

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/servers"
)

// The database fails over to a standby that lacks an acknowledged message.
func TestKafkaMessagesSurviveARestore(t *testing.T) {
	t.Parallel()
	postgres := startPrimaryAndStandby(t)
	f := newFixtureOn(t, postgres.URL())
	topic := f.useKafka()
	topic.send(message("alice", "ordered"))
	f.start("billing")
	poll.Equal(t, "the order is acknowledged", 1, topic.acknowledged)

	require.NoError(t, postgres.StopReplication(t.Context()))
	topic.send(message("alice", "paid"))
	poll.Equal(t, "the payment is acknowledged", 2, topic.acknowledged)
	require.NoError(t, postgres.Primary.Kill(t.Context()))
	require.NoError(t, postgres.Standby.Promote(t.Context()))
	f.db.Reset() // the test's own connections

	topic.send(message("alice", "refunded"))
	f.ledger.await("alice refunded")
	require.Equal(t, []string{"alice ordered", "alice paid", "alice refunded"}, f.ledger.entries())
}

func startPrimaryAndStandby(t *testing.T) *servers.ReplicatedPostgreSQL {
	t.Helper()
	pair, err := servers.StartReplicatedPostgreSQL(t.Context(), t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, pair.Close()) })
	return pair
}
