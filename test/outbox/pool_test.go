package outbox_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/outbox"
)

// poolWith returns a second pool with a modified configuration.
func (s *fixture) poolWith(change func(*pgxpool.Config)) *pgxpool.Pool {
	config := s.Config()
	change(config)
	pool, err := pgxpool.NewWithConfig(s.t.Context(), config)
	require.NoError(s.t, err)
	s.t.Cleanup(pool.Close)
	return pool
}

func TestReadOnlyDefaultIsOverridden(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0")...)
	s.dispatch(outbox.Config{Pool: s.poolWith(func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["default_transaction_read_only"] = "on" })})
	require.Equal(t, numbers(1), ids(s.published()))
}

func TestReadOnlyConnectionsAreReplaced(t *testing.T) {
	t.Parallel()
	start := func(cfg servers.PostgreSQLConfig) *pgx.ConnConfig {
		server := pgtest.StartServer(t, cfg)
		config, err := pgx.ParseConfig(server.URL())
		require.NoError(t, err)
		return config
	}
	primary := start(servers.PostgreSQLConfig{})
	s := fixtureOn(t, pgtest.On(t, primary.ConnString()))
	s.write(lane("t", "0")...)
	standby := start(servers.PostgreSQLConfig{Primary: primary.Host + ":" + strconv.Itoa(int(primary.Port))})
	var writable atomic.Bool
	pool := s.poolWith(func(c *pgxpool.Config) {
		c.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
			if !writable.Load() {
				c.Port, c.Fallbacks = standby.Port, nil
			}
			return nil
		}
	})
	d := s.dispatcher(outbox.Config{Pool: pool})
	writable.Store(true) // without its outlet, the dispatcher would not start
	require.NoError(t, d.Claim(t.Context()))
	writable.Store(false)
	pool.Reset()
	s.run(d)
	s.await("a pause", func() bool {
		require.Equal(t, 1, s.Int(t, "select count(*) from %s.outbox"), "published from a read-only server")
		return d.Health().State == consumer.Paused
	})
	s.mu.Lock()
	assert.Empty(t, s.sent, "published from a read-only server")
	s.mu.Unlock()
	writable.Store(true)
	require.Equal(t, numbers(1), ids(s.published()))
	s.awaitState(d, consumer.Running)
}

func TestPublisherCanQueryThePool(t *testing.T) {
	s := newFixture(t)
	s.fill(16, 1)
	pool := s.poolWith(func(c *pgxpool.Config) { c.MaxConns = 2 })
	publisher := publisherFunc(func(ctx context.Context, ms []*consumer.Message) []error {
		assert.NoError(t, pool.Ping(ctx))
		return s.Publish(ctx, ms)
	})
	for range 2 {
		s.dispatch(outbox.Config{Pool: pool, Publisher: publisher, Workers: 4, PublishTimeout: waitTimeout})
	}
	require.Len(t, s.published(), 16)
}
