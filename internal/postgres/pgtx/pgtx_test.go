package pgtx_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func newPool(t testing.TB, size int32, afterConnect func(context.Context, *pgx.Conn) error) *pgxpool.Pool {
	t.Helper()
	cfg, err := pgxpool.ParseConfig(pgtest.URL(t))
	require.NoError(t, err)
	cfg.MaxConns, cfg.AfterConnect = size, afterConnect
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return pool
}

func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// hold acquires a connection from the budget of pool, as an independent package would.
func hold(t *testing.T, pool *pgxpool.Pool) (conn *pgxpool.Conn, release func()) {
	t.Helper()
	conn, slot, err := pgtx.BudgetOf(pool).Acquire(within(t, 20*time.Second), pgtx.Part{})
	require.NoError(t, err)
	release = func() { conn.Release(); slot.Release() }
	t.Cleanup(release)
	return conn, release
}

func TestBudgetLeavesOneConnectionAndOverflowsByOne(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 3, nil)
	hold(t, pool)
	hold(t, pool)
	runtime.GC() // the slots keep the budget alive
	for range 2 {
		overflow, release := hold(t, pool)
		require.EqualValues(t, 2, pool.Stat().AcquiredConns())
		require.NoError(t, pool.Ping(t.Context()))

		_, _, err := pgtx.BudgetOf(pool).Acquire(within(t, 300*time.Millisecond), pgtx.Part{})
		require.ErrorIs(t, err, pgtx.ErrPoolExhausted)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		closed := overflow.Conn().PgConn().CleanupDone()
		release()
		require.True(t, syncutil.ClosedWithin(closed, time.Minute), "the idle overflow connection stays open")
	}
}

func TestBudgetWaitsForASlotIfTheOverflowConnectionFails(t *testing.T) {
	t.Parallel()
	var connects atomic.Int32
	rejected := make(chan struct{})
	pool := newPool(t, 2, func(context.Context, *pgx.Conn) error {
		if connects.Add(1) == 2 {
			close(rejected)
			return errors.New("too many connections")
		}
		return nil
	})
	_, release := hold(t, pool)
	var holder sync.WaitGroup
	defer holder.Wait()
	holder.Go(func() {
		assert.True(t, syncutil.ClosedWithin(rejected, 20*time.Second))
		release()
	})
	hold(t, pool)
	require.EqualValues(t, 1, pool.Stat().AcquiredConns())
}

func TestBudgetUsesAPoolOfOneAsItIs(t *testing.T) {
	t.Parallel()
	pool := newPool(t, 1, nil)
	hold(t, pool)
	_, _, err := pgtx.BudgetOf(pool).Acquire(within(t, time.Second), pgtx.Part{})
	require.ErrorIs(t, err, pgtx.ErrPoolExhausted)
}

func TestBudgetFreesTheSlotWhenConnectingFails(t *testing.T) {
	t.Parallel()
	budget := pgtx.BudgetOf(newPool(t, 2, func(context.Context, *pgx.Conn) error { return io.EOF }))
	for range 3 {
		_, _, err := budget.Acquire(within(t, 20*time.Second), pgtx.Part{})
		require.ErrorIs(t, err, io.EOF)
	}
}

func TestBudgetDoesNotKeepItsPoolAlive(t *testing.T) {
	t.Parallel()
	pool, err := pgxpool.New(t.Context(), pgtest.URL(t))
	require.NoError(t, err)
	pgtx.BudgetOf(pool)
	pool.Close()
	ref := weak.Make(pool)
	require.Eventually(t, func() bool { runtime.GC(); return ref.Value() == nil }, time.Minute, 10*time.Millisecond)
}

func TestWithConnReplacesReadOnlyConnections(t *testing.T) {
	t.Parallel()
	var promoted atomic.Bool
	pool := newPool(t, 3, func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, fmt.Sprint("set default_transaction_read_only = ", !promoted.Load()))
		return err
	})
	write := func(conn *pgxpool.Conn) error {
		_, err := conn.Exec(t.Context(), "create temporary table written ()")
		return err
	}
	require.Equal(t, pgerr.ReadOnlyTransaction, pgerr.Code(pgtx.WithConn(t.Context(), pool, write)), "the retries are bounded")

	_, first := hold(t, pool)
	_, second := hold(t, pool)
	require.NoError(t, pool.Ping(t.Context()))
	first()
	second()
	promoted.Store(true)
	require.NoError(t, pgtx.WithConn(t.Context(), pool, write))
}

func BenchmarkAcquire(b *testing.B) {
	pool := newPool(b, 4, nil)
	b.Run("pool", func(b *testing.B) {
		for b.Loop() {
			conn, err := pool.Acquire(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			conn.Release()
		}
	})
	b.Run("budget", func(b *testing.B) {
		budget := pgtx.BudgetOf(pool)
		for b.Loop() {
			conn, slot, err := budget.Acquire(b.Context(), pgtx.Part{})
			if err != nil {
				b.Fatal(err)
			}
			conn.Release()
			slot.Release()
		}
	})
}

// A hot standby rejects BEGIN READ WRITE with another SQLSTATE than a write.
func TestWithConnReplacesAConnectionToAStandby(t *testing.T) {
	t.Parallel()
	pgtest.URL(t) // skips with -short, and where there is no PostgreSQL
	start := func(cfg servers.PostgreSQLConfig) *pgx.ConnConfig {
		server := pgtest.StartServer(t, cfg)
		config, err := pgx.ParseConfig(server.URL())
		require.NoError(t, err)
		return config
	}
	primary := start(servers.PostgreSQLConfig{})
	standby := start(servers.PostgreSQLConfig{Primary: fmt.Sprint(primary.Host, ":", primary.Port)})

	cfg, err := pgxpool.ParseConfig(primary.ConnString())
	require.NoError(t, err)
	var connections atomic.Int32
	cfg.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		if connections.Add(1) == 1 {
			c.Port = standby.Port
			c.Fallbacks = nil
		}
		return nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	defer pool.Close()

	require.NoError(t, pgtx.WithConn(t.Context(), pool, func(conn *pgxpool.Conn) error {
		_, err := conn.Exec(t.Context(), "begin read write; commit")
		return err
	}))
	require.EqualValues(t, 2, connections.Load())
}
