package e2e

import (
	"context"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// cluster holds the servers of one matrix column and the fault to inject.
type cluster struct {
	t                    *testing.T
	databaseURL, amqpURL string
	processes            bool // workers are child processes
	severs               bool // the fault breaks the workers' database connections

	ready  func([]*cell) // before anything is sent
	inject func([]*cell)
	repair func([]*cell)
}

func newCluster(t *testing.T, databaseURL, amqpURL string) *cluster {
	nothing := func([]*cell) {}
	return &cluster{t: t, databaseURL: databaseURL, amqpURL: amqpURL, ready: nothing, inject: nothing, repair: nothing}
}

func (s *cluster) newCell(row crashRow) *cell {
	if row.sends == nil {
		row.sends = []string{"m"}
	}
	c := &cell{fixture: newFixtureOn(s.t, s.databaseURL, s.amqpURL), row: row,
		events: make(chan string, 1000), seen: map[string]bool{}, release: make(chan struct{}), abandoned: s.t.Context().Done()}
	c.config = c.fixture.workerConfig()
	c.config.Watch = c.at
	c.config.StartTimeout = limit              // all columns start their servers at once
	c.config.InboxConfig.CommitTimeout = limit // a stalled commit waits for the fault
	c.config.Rabbit.Prefetch = row.prefetch
	c.broker, c.config.Rabbit.URL = faultproxy.InFrontOf(s.t, s.amqpURL)
	c.database, c.config.DatabaseURL = inFrontOfDatabase(s.t, s.databaseURL)
	if s.processes {
		c.child = c.startChild(childSpec{HoldAt: row.holdAt, Prefetch: row.prefetch, DatabaseURL: c.config.DatabaseURL, AMQPURL: c.config.Rabbit.URL})
		c.events = c.child.lines
	}
	return c
}

// inFrontOfDatabase is faultproxy.InFrontOf for the first of several hosts. The URL
// lets pgx send the text of each commit, for the proxy to see.
func inFrontOfDatabase(t *testing.T, databaseURL string) (*faultproxy.Proxy, string) {
	u, err := url.Parse(databaseURL)
	require.NoError(t, err)
	first, others, several := strings.Cut(u.Host, ",")
	proxy := faultproxy.Start(t, first)
	if u.Host = proxy.Addr(); several {
		u.Host += "," + others
	}
	query := u.Query()
	query.Set("default_query_exec_mode", "exec")
	u.RawQuery = query.Encode()
	return proxy, u.String()
}

func workerDies(t *testing.T) *cluster {
	s := newCluster(t, pgtest.URL(t), amqpURL(t))
	s.processes, s.severs = true, true
	s.inject = func(cells []*cell) {
		for _, c := range cells {
			c.child.Kill()
		}
	}
	s.repair = func(cells []*cell) {
		for _, c := range cells {
			close(c.release)
		}
	}
	return s
}

func networkToDatabaseCut(t *testing.T) *cluster {
	s := newCluster(t, pgtest.URL(t), amqpURL(t))
	s.severs = true
	s.inject = func(cells []*cell) {
		for _, c := range cells {
			c.database.Cut()
		}
	}
	return s
}

func networkToBrokerCut(t *testing.T) *cluster {
	s := newCluster(t, pgtest.URL(t), amqpURL(t))
	s.inject = func(cells []*cell) {
		for _, c := range cells {
			c.broker.Cut()
		}
		awaitLoss(cells)
	}
	return s
}

// awaitLoss waits until the first row's worker detects the disconnect. Before that, it may still
// start messages that it has received.
func awaitLoss(cells []*cell) {
	c := cells[0]
	poll.Until(c.t, "the worker has noticed", func() bool { return c.log.count("not consuming the queue") > 0 })
}

func brokerDies(t *testing.T) *cluster {
	server := privateRabbitMQ(t)
	s := newCluster(t, pgtest.URL(t), server.URL())
	s.ready = func(cells []*cell) { // RabbitMQ forgets a queue when it is killed soon after the declaration
		call(t, server.Stop)
		s.restart(server, cells)
	}
	s.inject = func(cells []*cell) {
		for _, c := range cells {
			c.q.send("later") // its confirmation implies that earlier messages and acknowledgements are on disk
		}
		call(t, server.Kill)
		awaitLoss(cells)
	}
	s.repair = func(cells []*cell) { s.restart(server, cells) }
	return s
}

func (s *cluster) restart(server *servers.RabbitMQ, cells []*cell) {
	call(s.t, server.Start)
	for _, c := range cells {
		c.q.connect()
	}
}

func databaseRestarts(t *testing.T) *cluster {
	server := privatePostgreSQL(t)
	s := newCluster(t, server.URL(), amqpURL(t))
	s.severs = true
	s.inject = func([]*cell) { call(t, server.Kill) }
	s.repair = func(cells []*cell) {
		call(t, server.Start)
		resetPools(cells)
	}
	return s
}

// resetPools closes the test's own connections to a stopped server.
func resetPools(cells []*cell) {
	for _, c := range cells {
		c.db.Reset()
	}
}

// databaseFailsOver promotes a standby that has replicated none of the test's transactions.
func databaseFailsOver(t *testing.T) *cluster {
	s, standby, replication := newPair(t)
	s.ready = func(cells []*cell) {
		conn, err := pgx.Connect(t.Context(), standby.URL())
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close(t.Context())) }()
		poll.Until(t, "the standby has all tables", func() bool {
			var n int
			require.NoError(t, conn.QueryRow(t.Context(), "select count(*) from pg_tables where tablename = 'effects'").Scan(&n))
			return n == len(cells)
		})
		replication.Stall()
	}
	return s
}

func databaseFailsOverInSync(t *testing.T) *cluster {
	s, _, _ := newPair(t)
	s.ready = func(cells []*cell) {
		db := cells[0].db
		db.MustExec(t, "alter system set synchronous_standby_names = '*'")
		db.MustExec(t, "select pg_reload_conf()")
		poll.Until(t, "the standby is synchronous", func() bool {
			return db.Int(t, "select count(*) from pg_stat_replication where sync_state = 'sync'") == 1
		})
	}
	return s
}

// newPair returns a cluster with a primary and a standby, and the proxy that replication goes through.
func newPair(t *testing.T) (s *cluster, standby *servers.PostgreSQL, replication *faultproxy.Proxy) {
	amqpURL := amqpURL(t)
	ctx, cancel := context.WithTimeout(t.Context(), serverLimit)
	defer cancel()
	primary, err := servers.StartPostgreSQL(ctx, t.TempDir(), servers.PostgreSQLConfig{})
	servers.Require(t, err)
	closeAtEnd(t, primary)
	u, err := url.Parse(primary.URL())
	require.NoError(t, err)
	replication = faultproxy.Start(t, u.Host)
	standby, err = servers.StartPostgreSQL(ctx, t.TempDir(), servers.PostgreSQLConfig{Primary: replication.Addr()})
	servers.Require(t, err)
	closeAtEnd(t, standby)
	second, err := url.Parse(standby.URL())
	require.NoError(t, err)
	u.Host += "," + second.Host
	u.RawQuery += "&target_session_attrs=read-write"

	s = newCluster(t, u.String(), amqpURL)
	s.severs = true
	s.inject = func([]*cell) { call(t, primary.Kill) }
	s.repair = func(cells []*cell) {
		call(t, standby.Promote)
		resetPools(cells)
	}
	return s, standby, replication
}
