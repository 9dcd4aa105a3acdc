package inbox_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/handlertx/txrules"
)

func TestRehearsalInASavepoint(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	insert := b.SQL("insert into %s.effects values ('x')")
	for name, c := range map[string]struct {
		apply func(ctx context.Context, tx pgx.Tx) error
		want  error
		kept  int
		ended bool // the caller's transaction is of no more use
	}{
		"nil":      {apply: sql(insert), kept: 1},
		"queued":   {apply: func(_ context.Context, tx pgx.Tx) error { return inbox.Queue(tx, insert) }, kept: 1},
		"an error": {apply: func(ctx context.Context, tx pgx.Tx) error { return errors.Join(sql(insert)(ctx, tx), errHandler) }, want: errHandler},
		"a swallowed error": {apply: func(ctx context.Context, tx pgx.Tx) error {
			_ = sql(insert, "select 1 / 0")(ctx, tx)
			return nil
		}, want: inbox.ErrSQLFailed},
		"a commit":          {apply: func(ctx context.Context, tx pgx.Tx) error { return tx.Commit(ctx) }, want: inbox.ErrTransactionControl},
		"a commit by SQL":   {apply: sql(insert, "commit"), want: inbox.ErrTransactionEnded},
		"a hidden rollback": {apply: sql(insert, "select 1; rollback; begin"), want: inbox.ErrTransactionEnded, ended: true},
		"open rows": {apply: func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Query(ctx, "select generate_series(1, 100000)")
			return err
		}, want: inbox.ErrTransactionBusy, ended: true},
	} {
		t.Run(name, func(t *testing.T) {
			tx, err := b.Pool.Begin(b.ctx)
			require.NoError(t, err)
			defer func() { _ = tx.Rollback(b.ctx) }()
			err = txguard.Rehearse(b.ctx, tx, new(txrules.Rules), c.apply)
			if c.want == nil {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, c.want)
			}
			if c.ended {
				return
			}
			var kept int
			require.NoError(t, tx.QueryRow(b.ctx, b.SQL("select count(*) from %s.effects")).Scan(&kept))
			require.Equal(t, c.kept, kept)
		})
	}
}

func TestRehearsalRollsBackAfterAPanic(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	tx, err := b.Pool.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(b.ctx) }()
	require.Panics(t, func() {
		_ = txguard.Rehearse(b.ctx, tx, new(txrules.Rules), func(ctx context.Context, tx pgx.Tx) error {
			_ = sql(b.SQL("insert into %s.effects values ('x')"))(ctx, tx)
			panic("no")
		})
	})
	var kept int
	require.NoError(t, tx.QueryRow(b.ctx, b.SQL("select count(*) from %s.effects")).Scan(&kept))
	require.Zero(t, kept)
}

// pgx does not send a rollback whose context is canceled, so the savepoint's changes must not be
// committed.
func TestSavepointWhoseContextHasEnded(t *testing.T) {
	for name, result := range map[string]error{"rollback": errors.New("the service did not answer"), "release": nil} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, inbox.Config{})
			_, err := b.process(func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
				short, cancel := context.WithCancel(ctx)
				defer cancel()
				err := pgx.BeginFunc(short, tx, func(sp pgx.Tx) error {
					err := b.record(short, sp, fresh)
					cancel()
					return errors.Join(err, result)
				})
				require.Error(t, err)
				return nil
			}, sample("a"))
			require.ErrorIs(t, err, context.Canceled)
			require.NotErrorIs(t, err, consumer.ErrOutage)
			b.requireEffects(0)
		})
	}
}
