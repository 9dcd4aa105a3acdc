package retention

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Workers and cleaners compare their retention periods at startup, under a lock. PostgreSQL ends the
// session of a process that freezes there, or whose network stalls. That process must try again.

func TestWorkerStartsAfterAFreeze(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	_, err := startWorker(t, freezingOnce(t, db), month)
	require.NoError(t, err)
	require.Equal(t, 1, db.Int(t, "select count(*) from %s.horizons"))
}

func TestCleanerStartsAfterAFreeze(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	fill(t, db, "old", 1, 2*month)
	start(t, cleaner(t, freezingOnce(t, db), Config{Keep: month, Interval: tick}))
	require.Eventually(t, func() bool { return db.Processed(t) == 0 }, timeout, tick)
}

// freezingOnce returns db with a pool that has a freezer.
func freezingOnce(t *testing.T, db *pgtest.DB) *pgtest.DB {
	t.Helper()
	f := &freezer{t: t, db: db}
	cfg := db.Config()
	cfg.ConnConfig.Tracer = f
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		pool.Close()
		assert.True(t, f.used.Load(), "no transaction took the lock")
	})
	return &pgtest.DB{Pool: pool, Schema: db.Schema}
}

// A freezer blocks the first transaction that is about to take the lock, until the server has ended its session.
type freezer struct {
	t    *testing.T
	db   *pgtest.DB
	used atomic.Bool
}

func (f *freezer) TraceQueryStart(ctx context.Context, conn *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	if !strings.Contains(query.SQL, "ackafter horizon") || f.used.Swap(true) {
		return ctx
	}
	assert.NoError(f.t, conn.PgConn().Exec(ctx, "set local idle_in_transaction_session_timeout = '50ms'").Close())
	ended := poll.Within(timeout, func() bool {
		var exists bool
		err := f.db.QueryRow(ctx, "select exists (select from pg_stat_activity where pid = $1)", conn.PgConn().PID()).Scan(&exists)
		return err == nil && !exists
	})
	assert.True(f.t, ended, "the server has not ended the session")
	return ctx
}

func (*freezer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
