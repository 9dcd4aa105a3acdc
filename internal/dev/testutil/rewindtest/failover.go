package rewindtest

import (
	"context"
	"net"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// cluster is a primary and an asynchronous standby, each behind PgBouncer. Clients follow the
// failover as they would a DNS name: their next connection leads to the other server.
type cluster struct {
	*servers.ReplicatedPostgreSQL
	*fixture
	address atomic.Pointer[string] // of the current pooler
}

func newCluster(t *testing.T, newSource NewSource) *cluster {
	servers.RequireProgram(t, "pgbouncer")
	pair, err := servers.StartReplicatedPostgreSQL(t.Context(), t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, pair.Close()) })
	c := &cluster{ReplicatedPostgreSQL: pair, fixture: newFixture(t, newSource, pair.Primary.URL())}

	config, err := pgxpool.ParseConfig(c.startPooler(pair.Primary) + "&default_query_exec_mode=exec&pool_max_conns=12")
	require.NoError(t, err)
	config.ConnConfig.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, *c.address.Load())
	}
	c.pool, err = pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(c.pool.Close)
	return c
}

// startPooler directs new connections to a pooler for server, and returns its URL.
func (c *cluster) startPooler(server *servers.PostgreSQL) string {
	pooler, err := servers.StartPgBouncer(c.t.Context(), c.t.TempDir(), server.URL(), servers.PgBouncerConfig{})
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, pooler.Close()) })
	u, err := url.Parse(pooler.URL())
	require.NoError(c.t, err)
	c.address.Store(&u.Host)
	return pooler.URL()
}

// promote makes the standby the database of both the workers and the test.
func (c *cluster) promote() {
	require.NoError(c.t, c.Standby.Promote(c.t.Context()))
	c.startPooler(c.Standby)
	c.pool.Reset()
	promoted, err := pgxpool.New(c.t.Context(), c.Standby.URL())
	require.NoError(c.t, err)
	c.db.Pool.Close()
	c.db.Pool = promoted
}

// HiddenFailover promotes a standby that has the latest checkpoint, but not the messages that were
// settled after it. The worker sees no error. The source must commit only when it stops.
func HiddenFailover(t *testing.T, newSource NewSource) {
	c := newCluster(t, newSource)
	c.send(3)
	w := c.start()
	c.awaitLedger(numbers(0, 3))
	require.NoError(t, w.stop())
	w = c.start()
	poll.Until(t, "the partition is assigned", func() bool { return len(w.Health().Streams) == 1 })
	require.NoError(t, c.StopReplication(t.Context()))
	c.send(3)
	c.awaitLedger(numbers(0, 6))

	c.promote()
	c.send(3)
	c.awaitLedger(numbers(0, 9))
}

// FailoverUnderLoad kills the primary while two workers handle several partitions and keys, and a
// dispatcher publishes their events. Both the ledger and that of a downstream service must end with
// every message once, in the order of its key.
func FailoverUnderLoad(t *testing.T, newSource NewSource) {
	const partitions, keys, phase = 3, 6, 60
	c := newCluster(t, newSource)
	c.Grow(partitions)
	downstream := c.startDownstream()
	concurrent := func(config *consumer.Config[pgx.Tx]) {
		config.Workers = 2
		config.MaxTransactions = 3
	}
	workers := []*worker{c.start(c.withEvents(downstream), concurrent), c.start(c.withEvents(downstream), concurrent)}
	sendPhase := func() {
		for range phase {
			key := c.sent % keys
			c.Write(key%partitions, 0, kafkago.Message{Key: []byte(strconv.Itoa(key)), Value: []byte(strconv.Itoa(c.sent))})
			c.sent++
		}
	}

	sendPhase()
	c.awaitKeyOrder(c.sent, keys)
	require.NoError(t, c.StopReplication(t.Context()))
	sendPhase()
	downstream.awaitKeyOrder(c.sent, keys) // these effects and events are about to be lost
	poll.Until(t, "every offset is committed", func() bool { return c.Committed(0)+c.Committed(1)+c.Committed(2) == int64(c.sent) })
	sendPhase()
	require.NoError(t, c.Primary.Kill(t.Context()))
	sendPhase()
	c.promote()
	sendPhase()

	c.awaitKeyOrder(c.sent, keys)
	downstream.awaitKeyOrder(c.sent, keys)
	require.GreaterOrEqual(t, c.db.Int(t, "select count(*) from %s.operator_actions where action = 'rewind'"), partitions)
	require.Positive(t, workers[0].Health().Rewinds+workers[1].Health().Rewinds)
	require.Zero(t, c.db.Int(t, "select count(*) from %s.failed_messages"))
}

// awaitKeyOrder waits for the first n messages. It requires each once, and those with the same
// remainder modulo keys in ascending order.
func (f *fixture) awaitKeyOrder(n, keys int) {
	f.t.Helper()
	poll.Until(f.t, "the ledger is complete", func() bool { return f.db.Int(f.t, "select count(distinct n) from %s.ledger") >= n })
	require.Equal(f.t, n, f.booked())
	require.Zero(f.t, f.db.Int(f.t, `select count(*) from (select n < lag(n) over (partition by mod(n, $1::int) order by position) as overtaken
from %s.ledger) entries where overtaken`, keys))
}
