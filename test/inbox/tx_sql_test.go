package inbox_test

import (
	"context"
	stdsql "database/sql"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestSQLKeepsTheGuards(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	process := func(then func(*stdsql.Tx)) error {
		_, err := b.process(inbox.SQLBatch(func(ctx context.Context, tx *stdsql.Tx, ms []*consumer.Message) error {
			_, err := tx.ExecContext(ctx, b.SQL("insert into %s.effects values ($1), ($2)"), ms[0].ID, ms[1].ID)
			then(tx)
			return err
		}).HandleBatch, message("a", ""), message("b", ""))
		return err
	}
	require.ErrorIs(t, process(func(tx *stdsql.Tx) { _ = tx.Rollback() }), inbox.ErrTransactionControl)
	require.ErrorIs(t, process(func(tx *stdsql.Tx) { _, _ = tx.Exec("commit") }), inbox.ErrTransactionEnded)
	require.ErrorIs(t, process(func(tx *stdsql.Tx) { _, _ = tx.Exec("select 1/0") }), inbox.ErrSQLFailed)
	require.ErrorIs(t, process(func(tx *stdsql.Tx) { _, _ = tx.Query("select 1/(9-n) from generate_series(1, 9) n") }), inbox.ErrSQLFailed)
	b.requireEffects(0)
	require.NoError(t, process(func(*stdsql.Tx) {}))
	b.requireEffects(2)
	b.requireIdle()
	require.Nil(t, inbox.SQL(nil))
	require.Nil(t, inbox.SQLBatch(nil))
}

func TestSQLScansAnArrayOnlyThroughAScanner(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	scan := func(destination any) error {
		_, err := b.process(inbox.SQLBatch(func(ctx context.Context, tx *stdsql.Tx, _ []*consumer.Message) error {
			return tx.QueryRowContext(ctx, "select array['new', 'gift']").Scan(destination)
		}).HandleBatch, message("a", ""))
		return err
	}
	var tags []string
	require.ErrorContains(t, scan(&tags), "unsupported Scan")
	require.NoError(t, scan(pgtype.NewMap().SQLScanner(&tags)))
	require.Equal(t, []string{"new", "gift"}, tags)
}

func TestExecOne(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	insert := func(rows int) error {
		_, err := b.process(func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			return inbox.ExecOne(ctx, tx, b.SQL("insert into %s.effects select generate_series(1, $1::int)"), rows)
		}, message("a", ""))
		return err
	}
	require.ErrorIs(t, insert(0), pgx.ErrNoRows)
	require.ErrorIs(t, insert(2), pgx.ErrTooManyRows)
	require.NoError(t, insert(1))
	b.requireEffects(1)
}

func TestOpenMakesTheTables(t *testing.T) {
	t.Parallel()
	db := pgtest.WithoutFeatures(t)
	db.MustExec(t, "drop schema %s cascade")
	for range 2 {
		in, pool, err := inbox.Open(t.Context(), pgtest.URL(t), inbox.Config{Schema: db.Schema})
		require.NoError(t, err)
		t.Cleanup(pool.Close)
		require.NoError(t, in.Check(t.Context(), consumer.Plan{Subscriber: subscriber, Warn: func(string) {}}))
	}
	_, _, err := inbox.Open(t.Context(), pgtest.URL(t), inbox.Config{LockTimeout: -1})
	require.ErrorContains(t, err, "LockTimeout")
	_, _, err = inbox.Open(t.Context(), "postgres://me:secret@127.0.0.1:port", inbox.Config{})
	require.Error(t, err)
	require.NotContains(t, err.Error(), "secret")
}

func TestStrictTxReportsCanceledStatements(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	canceled, cancel := context.WithCancel(b.ctx)
	cancel()
	for name, run := range map[string]func(*inbox.StrictTx){
		"Exec":     func(tx *inbox.StrictTx) { _, _ = tx.ExecContext(canceled, "select") },
		"Query":    func(tx *inbox.StrictTx) { _, _ = tx.QueryContext(canceled, "select") },
		"QueryRow": func(tx *inbox.StrictTx) { tx.QueryRowContext(canceled, "select") },
		"Prepare":  func(tx *inbox.StrictTx) { _, _ = tx.PrepareContext(canceled, "select") },
	} {
		_, err := b.process(b.do(func(ctx context.Context, tx pgx.Tx) error {
			return inbox.WithSQL(ctx, tx, func(tx *stdsql.Tx) error { run(&inbox.StrictTx{Tx: tx}); return nil })
		}), sample("m1"))
		require.ErrorIs(t, err, inbox.ErrSQLFailed, name)
		require.ErrorIs(t, err, context.Canceled, name)
	}
	b.requireEffects(0)
}

// transfer writes one effect, and then ignores that its second statement is canceled.
func transfer(b *fixture, tx *stdsql.Tx, withOpenRows bool) {
	strict := &inbox.StrictTx{Tx: tx}
	_, err := strict.ExecContext(b.ctx, b.SQL("insert into %s.effects values ('debit')"))
	require.NoError(b.t, err)
	if withOpenRows {
		rows, err := strict.QueryContext(b.ctx, "select generate_series(1, 3)")
		require.NoError(b.t, err)
		defer rows.Close()
	}
	canceled, cancel := context.WithCancel(b.ctx)
	cancel()
	_, _ = strict.ExecContext(canceled, b.SQL("insert into %s.effects values ('credit')"))
}

func TestStrictTxProtectsTheCallersOwnTransaction(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	db := stdlib.OpenDBFromPool(b.Pool)
	defer db.Close()
	for _, withOpenRows := range []bool{false, true} {
		own, err := db.BeginTx(b.ctx, nil)
		require.NoError(t, err)
		transfer(b, own, withOpenRows)
		require.Error(t, own.Commit(), "open rows: %v", withOpenRows)

		err = pgx.BeginFunc(b.ctx, b.Pool, func(tx pgx.Tx) error {
			return inbox.WithSQL(b.ctx, tx, func(tx *stdsql.Tx) error {
				transfer(b, tx, withOpenRows)
				return nil
			})
		})
		require.Error(t, err, "open rows: %v", withOpenRows)
	}
	b.requireEffects(0)
}

func TestStrictTxRecoversInASavepointOfTheCallersOwnTransaction(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	db := stdlib.OpenDBFromPool(b.Pool)
	defer db.Close()
	own, err := db.BeginTx(b.ctx, nil)
	require.NoError(t, err)
	_, err = own.Exec(b.SQL("insert into %s.effects values ('kept'); savepoint s"))
	require.NoError(t, err)
	transfer(b, own, false)
	_, err = own.Exec("rollback to s")
	require.NoError(t, err)
	require.NoError(t, own.Commit())
	var effects string
	require.NoError(t, b.Pool.QueryRow(b.ctx, b.SQL("select string_agg(id, ',') from %s.effects")).Scan(&effects))
	require.Equal(t, "kept", effects)
}
