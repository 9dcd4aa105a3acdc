package txguard_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/handlertx/txrules"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

const insert = "insert into ledger values ($1) returning cents"

// fixture is a pool whose connections each have a temporary table, ledger.
type fixture struct{ pool *pgxpool.Pool }

func newFixture(t *testing.T, mode pgx.QueryExecMode) fixture {
	t.Helper()
	t.Parallel()
	cfg, err := pgxpool.ParseConfig(pgtest.URL(t))
	require.NoError(t, err)
	cfg.ConnConfig.DefaultQueryExecMode = mode
	cfg.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, "create temp table ledger (cents int4)")
		return err
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return fixture{pool}
}

// lend runs handle in a transaction that is then rolled back.
func (f fixture) lend(t *testing.T, handle func(context.Context, pgx.Tx) error) (txguard.Result, error) {
	t.Helper()
	conn, err := f.pool.Acquire(t.Context())
	require.NoError(t, err)
	_, err = conn.Exec(t.Context(), "begin")
	require.NoError(t, err)
	c := txguard.Conn{Config: txguard.Config{Pool: f.pool, CleanupTimeout: time.Minute}, Pooled: conn}
	defer c.Release()
	defer c.Rollback(t.Context())
	return c.Run(t.Context(), txguard.Attempt{Rules: new(txrules.Rules)}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error { return handle(ctx, tx) })
}

func exec(ctx context.Context, tx pgx.Tx, query string, args ...any) error {
	_, err := tx.Exec(ctx, query, args...)
	return err
}

func canceled(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}

func batch(arg any) *pgx.Batch {
	var b pgx.Batch
	b.Queue(insert, arg)
	return &b
}

type valuer func() (driver.Value, error)

func (v valuer) Value() (driver.Value, error) { return v() }

var unencodable = valuer(func() (driver.Value, error) { return nil, errors.New("no value") })

// sender inserts arg and ignores the result.
type sender func(ctx context.Context, tx pgx.Tx, arg any)

var senders = map[string]sender{
	"Exec": func(ctx context.Context, tx pgx.Tx, arg any) { _ = exec(ctx, tx, insert, arg) },
	"Query": func(ctx context.Context, tx pgx.Tx, arg any) {
		rows, _ := tx.Query(ctx, insert, arg)
		rows.Close()
	},
	"QueryRow":        func(ctx context.Context, tx pgx.Tx, arg any) { _ = tx.QueryRow(ctx, insert, arg).Scan(nil) },
	"unread QueryRow": func(ctx context.Context, tx pgx.Tx, arg any) { tx.QueryRow(ctx, insert, arg) },
	"batch":           func(ctx context.Context, tx pgx.Tx, arg any) { _ = tx.SendBatch(ctx, batch(arg)).Close() },
	"unread batch":    func(ctx context.Context, tx pgx.Tx, arg any) { tx.SendBatch(ctx, batch(arg)) },
	"CopyFrom": func(ctx context.Context, tx pgx.Tx, arg any) {
		_, _ = tx.CopyFrom(ctx, pgx.Identifier{"ledger"}, []string{"cents"}, pgx.CopyFromRows([][]any{{arg}}))
	},
	"sql.Exec": func(ctx context.Context, tx pgx.Tx, arg any) {
		_ = txguard.WithSQL(ctx, tx, func(tx *sql.Tx) error { _, _ = tx.ExecContext(ctx, insert, arg); return nil })
	},
	"sql.QueryRow": func(ctx context.Context, tx pgx.Tx, arg any) {
		_ = txguard.WithSQL(ctx, tx, func(tx *sql.Tx) error { tx.QueryRowContext(ctx, insert, arg); return nil })
	},
}

var clientFaults = map[string]func(context.Context, pgx.Tx, sender){
	"invalid argument": func(ctx context.Context, tx pgx.Tx, send sender) { send(ctx, tx, unencodable) },
	"canceled context": func(ctx context.Context, tx pgx.Tx, send sender) { send(canceled(ctx), tx, 5) },
	"open rows": func(ctx context.Context, tx pgx.Tx, send sender) {
		rows, _ := tx.Query(ctx, "select 1")
		defer rows.Close()
		send(ctx, tx, 5)
	},
	"released savepoint": func(ctx context.Context, tx pgx.Tx, send sender) {
		savepoint, _ := tx.Begin(ctx)
		_ = savepoint.Commit(ctx)
		send(ctx, savepoint, 5)
	},
}

// Guarantee: I3.
func TestIgnoredClientErrorPreventsCommit(t *testing.T) {
	t.Parallel()
	for mode := pgx.QueryExecModeCacheStatement; mode <= pgx.QueryExecModeSimpleProtocol; mode++ {
		t.Run(mode.String(), func(t *testing.T) {
			f := newFixture(t, mode)
			for method, send := range senders {
				for cause, fault := range clientFaults {
					t.Run(method+"/"+cause, func(t *testing.T) {
						_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
							require.NoError(t, exec(ctx, tx, insert, -5))
							fault(ctx, tx, send)
							return nil
						})
						if cause == "open rows" && errors.Is(err, txguard.ErrTransactionBusy) {
							return // in some modes pgx cannot close the rows any more
						}
						require.ErrorIs(t, err, txguard.ErrSQLFailed)
					})
				}
			}
		})
	}
}

func TestMisuseIsReported(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	for name, c := range map[string]struct {
		want   error
		handle func(context.Context, pgx.Tx)
	}{
		"server error":  {txguard.ErrSQLFailed, func(ctx context.Context, tx pgx.Tx) { _ = exec(ctx, tx, "select 1/0") }},
		"commit":        {txguard.ErrTransactionEnded, func(ctx context.Context, tx pgx.Tx) { _ = exec(ctx, tx, "commit") }},
		"hidden commit": {txguard.ErrTransactionEnded, func(ctx context.Context, tx pgx.Tx) { _ = exec(ctx, tx, "select; commit") }},
		"unread row":    {txguard.ErrTransactionBusy, func(ctx context.Context, tx pgx.Tx) { tx.QueryRow(ctx, "select 1") }},
		"unsent Begin":  {context.Canceled, func(ctx context.Context, tx pgx.Tx) { _, _ = tx.Begin(canceled(ctx)) }},
		"unsent rollback": {context.Canceled, func(ctx context.Context, tx pgx.Tx) {
			_ = exec(ctx, tx, "savepoint a")
			_ = exec(canceled(ctx), tx, "rollback to a")
		}},
		"rollback to a later savepoint": {txguard.ErrSQLFailed, func(ctx context.Context, tx pgx.Tx) {
			_ = exec(ctx, tx, insert, unencodable)
			_ = exec(ctx, tx, "savepoint a")
			_ = exec(ctx, tx, "rollback to a")
		}},
		"recovered panic": {txguard.ErrSQLFailed, func(ctx context.Context, tx pgx.Tx) {
			defer func() { _ = recover() }()
			_ = exec(ctx, tx, insert, valuer(func() (driver.Value, error) { panic("no value") }))
		}},
		"Queue on a released savepoint": {pgx.ErrTxClosed, func(ctx context.Context, tx pgx.Tx) {
			savepoint, _ := tx.Begin(ctx)
			_ = savepoint.Commit(ctx)
			_ = txguard.Queue(savepoint, insert, 5)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error { c.handle(ctx, tx); return nil })
			require.ErrorIs(t, err, c.want)
			require.NotErrorIs(t, err, consumer.ErrOutage)
		})
	}
}

func TestSavepointRecoversFromClientError(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	var sum int
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		require.Error(t, pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
			return errors.Join(exec(ctx, tx, insert, 100), exec(ctx, tx, insert, unencodable))
		}))
		require.NoError(t, exec(ctx, tx, "savepoint a"))
		require.Error(t, exec(canceled(ctx), tx, insert, 10))
		require.NoError(t, exec(ctx, tx, "/* undo */ ROLLBACK TO a"))
		require.NoError(t, pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return exec(ctx, tx, insert, 1) }))
		return tx.QueryRow(ctx, "select sum(cents) from ledger").Scan(&sum)
	})
	require.NoError(t, err)
	require.Equal(t, 1, sum)
}

// These statements ran completely, so the handler may go on.
func TestScanErrorDoesNotPreventCommit(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		require.Equal(t, pgx.ErrNoRows, tx.QueryRow(ctx, "select from ledger").Scan())
		require.Equal(t, pgx.ErrNoRows, tx.QueryRow(ctx, "delete from ledger").Scan())
		require.Error(t, tx.QueryRow(ctx, "select max(cents) from ledger").Scan(new(int)))
		return tx.SendBatch(ctx, &pgx.Batch{}).Close()
	})
	require.NoError(t, err)
}

func TestLendReportsUseAndRevokesTransaction(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	var leaked pgx.Tx
	res, err := f.lend(t, func(_ context.Context, tx pgx.Tx) error { leaked = tx; return nil })
	require.NoError(t, err)
	require.False(t, res.Used)
	require.ErrorIs(t, exec(t.Context(), leaked, "select"), pgx.ErrTxClosed)

	res, err = f.lend(t, func(_ context.Context, tx pgx.Tx) error { return txguard.Queue(tx, insert, 1) })
	require.NoError(t, err)
	require.True(t, res.Used)
}
