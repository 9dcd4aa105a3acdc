package txguard_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/handlertx/txrules"
)

// runAfterMigration prepares a statement named "old", adds a column to its result, and calls handle on that connection.
func (f fixture) runAfterMigration(t *testing.T, handle func(context.Context, pgx.Tx) error) (txguard.Result, error) {
	t.Helper()
	ctx := t.Context()
	pooled, err := f.pool.Acquire(ctx)
	require.NoError(t, err)
	conn := txguard.Conn{Config: txguard.Config{Pool: f.pool, CleanupTimeout: time.Minute}, Pooled: pooled}
	defer conn.Release()
	defer conn.Rollback(ctx)
	_, err = pooled.Conn().Prepare(ctx, "old", "select * from ledger where cents = $1")
	require.NoError(t, err)
	_, err = pooled.Exec(ctx, "begin; alter table ledger add column note text")
	require.NoError(t, err)
	return conn.Run(ctx, txguard.Attempt{Rules: new(txrules.Rules)}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error { return handle(ctx, tx) })
}

func requireStalePlan(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, consumer.ErrContention)
	require.Regexp(t, "^a migration has changed .*default_query_exec_mode=cache_describe.*cached plan", err.Error())
	require.NotRegexp(t, "contention|lock", err.Error())
}

func TestStalePlanKeepsADirectConnection(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	res, err := f.runAfterMigration(t, func(ctx context.Context, tx pgx.Tx) error { return exec(ctx, tx, "old", 1) })
	requireStalePlan(t, err)
	require.True(t, res.Held)
}

// EXECUTE refers to an older statement, as PgBouncer does, so preparing it fails in the same way.
// make test-versions has tests with a real PgBouncer.
func TestStalePlanInAPoolerNamesItsCause(t *testing.T) {
	t.Parallel()
	const sql = "execute old (1)"
	query := func(ctx context.Context, tx pgx.Tx) error { return tx.QueryRow(ctx, sql).Scan(nil, nil) }
	for name, handle := range map[string]func(context.Context, pgx.Tx) error{
		"query": query,
		"batch": func(ctx context.Context, tx pgx.Tx) error {
			var b pgx.Batch
			b.Queue(sql)
			return tx.SendBatch(ctx, &b).Close()
		},
		"queued": func(_ context.Context, tx pgx.Tx) error { return txguard.Queue(tx, sql) },
		"savepoint": func(ctx context.Context, tx pgx.Tx) error {
			return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return query(ctx, tx) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			res, err := newFixture(t, pgx.QueryExecModeCacheStatement).runAfterMigration(t, handle)
			requireStalePlan(t, err)
			require.True(t, res.Held, "a new server connection could make other clients misread their rows")
		})
	}
}
