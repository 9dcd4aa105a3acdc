package inbox_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
)

func TestNamesInSQLCostNoRoundTrip(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, "create table %s.builds (name text, transaction_id text, commit_sha text)")
	roundTrips, _ := b.countTraffic()
	for _, statement := range []string{
		"insert into %s.builds (name) values ($1)",
		"-- name: BeginBuild :exec\nINSERT INTO %s.builds (transaction_id) VALUES ($1);\n",
		"insert into %s.builds (commit_sha, name) values ($1, 'rollback')",
		"insert into %s.builds (name) select case when true then $1::text end",
	} {
		handle := func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			if err := inbox.QueueOne(tx, b.SQL(statement), "a"); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, time.Hour) // only a handler with a deadline defers its statements
			defer cancel()
			return txguard.ControlOf(tx).Flush(ctx, nil)
		}
		for i := range 3 { // the first transactions also prepare statements
			roundTrips.Store(0)
			_, err := b.process(handle, message(fmt.Sprint(statement, i, "a"), ""), message(fmt.Sprint(statement, i, "b"), ""))
			require.NoError(t, err, statement)
		}
		assert.EqualValues(t, 2, roundTrips.Load(), "the claim and the commit of %q", statement)
	}
}

// prepareOnConnect returns an inbox whose connections have prepared statement under name.
func (b *fixture) prepareOnConnect(name, statement string) *inbox.Inbox {
	cfg := b.Pool.Config()
	cfg.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Prepare(ctx, name, statement)
		return err
	}
	return b.inboxOn(cfg, inbox.Config{})
}

func TestNameOfAStatementMayStartWithAKeyword(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"end_trial", "commit-order", "rollback_order", "update_balance", "update balance", "copy order"} {
		t.Run(name, func(t *testing.T) {
			b := newQueueFixture(t, func(_ context.Context, tx pgx.Tx, _ *consumer.Message) error { return inbox.QueueOne(tx, name, 1) })
			b.cfg.Inbox = b.prepareOnConnect(name, b.SQL("update %s.accounts set balance = balance - 1 where id = $1"))
			b.broker.Publish(numbered(4)...)
			stop := b.start()
			b.publish()
			stop()
			require.Equal(t, 10_000-4, b.balance())
		})
	}
}

func TestPreparedCommitIsRejected(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.Inbox = b.prepareOnConnect("commit_tx", "commit")
	_, err := b.process(b.do(sql("commit_tx")), message("m", ""))
	require.ErrorIs(t, err, inbox.ErrTransactionEnded)
	require.Zero(t, b.Processed(t))
}

// The inbox takes this text for a name, and relies on pgx or the server to reject its argument.
func TestCommitWithAnArgumentCommitsNothing(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for mode := pgx.QueryExecModeCacheStatement; mode <= pgx.QueryExecModeSimpleProtocol; mode++ {
		_, err := b.process(b.do(func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "commit", mode, 1)
			return err
		}), message("m", ""))
		require.Error(t, err, mode)
		require.Zero(t, b.Processed(t), mode)
	}
}
