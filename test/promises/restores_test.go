//go:build unix

package promises

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestKafkaMessagesSurviveARestore(t *testing.T) {
	t.Parallel()
	runWithStandby(t, "running worker", failoverUnderWorker)
	for _, style := range callStyles() {
		runWithStandby(t, "running worker with "+string(style), func(f *fixture, standby standby) {
			f.settings.Calls = style
			failoverUnderWorker(f, standby)
		})
	}
	runWithStandby(t, "new worker", restoreWithoutWorker)
	runWithStandby(t, "unacknowledged messages", failoverBeforeAcknowledgement)
}

// The database fails over to a standby that lacks acknowledged messages of two partitions.
func failoverUnderWorker(f *fixture, standby standby) {
	f.send("alice ordered")
	f.start("billing")
	f.ledger.await("alice ordered")
	f.broker.sendAndAwaitAck(f.message("bob ordered"))

	standby.disconnect()
	f.send("alice paid")
	f.ledger.await("alice paid")
	f.broker.sendAndAwaitAck(f.message("bob paid"))
	standby.promote()

	f.send("alice refunded")
	f.ledger.expectInAnyOrder("alice ordered", "bob ordered", "alice paid", "bob paid", "alice refunded")
}

// A backup is taken while Alice's payment runs and Bob's later one has committed. It is restored while no worker runs.
func restoreWithoutWorker(f *fixture, standby standby) {
	f.settings.Workers = 4
	handler := f.always(hang, inHandler, "alice paid")
	f.send("alice paid", "bob paid")
	worker := f.start("billing")
	f.ledger.await("bob paid")
	f.broker.sendAndAwaitAck(f.message("carol paid"))

	standby.disconnect()
	handler.end()
	f.send("alice refunded")
	f.ledger.await("alice refunded")
	worker.Stop()
	standby.promote()
	handler.end() // the backup has the fault too

	f.send("alice left")
	f.start("billing")
	f.ledger.expect("bob paid", "carol paid", "alice paid", "alice refunded", "alice left")
}

// The lost message has no committed offset yet, so only the worker's memory says that it is done.
func failoverBeforeAcknowledgement(f *fixture, standby standby) {
	f.settings.CommitInterval = time.Hour
	f.send("alice ordered")
	f.start("billing")
	f.ledger.await("alice ordered")

	standby.disconnect()
	f.send("alice paid")
	f.ledger.await("alice paid")
	standby.promote()

	f.send("alice refunded")
	f.ledger.expect("alice ordered", "alice paid", "alice refunded")
}

// standby is an asynchronous standby of a fixture's database.
type standby struct {
	f    *fixture
	pair *servers.ReplicatedPostgreSQL
}

func runWithStandby(t *testing.T, name string, test func(*fixture, standby)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		servers.RequireShared(t, "KAFKA_BROKERS")
		pair, err := servers.StartReplicatedPostgreSQL(t.Context(), t.TempDir())
		servers.Require(t, err)
		t.Cleanup(func() { require.NoError(t, pair.Close()) })
		f := newFixtureOn(t, pair.URL())
		f.useKafka()
		test(f, standby{f: f, pair: pair})
	})
}

// disconnect ends the replication, so that promote loses all later commits.
func (s standby) disconnect() {
	t := s.f.t
	t.Helper()
	require.NoError(t, s.pair.StopReplication(t.Context()))
}

func (s standby) promote() {
	t := s.f.t
	t.Helper()
	require.NoError(t, s.pair.Primary.Kill(t.Context()))
	require.NoError(t, s.pair.Standby.Promote(t.Context()))
	s.f.db.Reset() // the test's own connections
}
