package txguard_test

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// batchTx is the runner's view of a transaction.
type batchTx interface {
	For(*consumer.Message) pgx.Tx
	SetAside(consumer.Failure) bool
	Flush(context.Context, func(error) error) error
}

// The message's work would commit with the batch, and again when it is retried.
func TestSetAsideDeclinesAMessageOfAnEarlierTurn(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		b := tx.(batchTx)
		earlier := &consumer.Message{ID: "earlier"}
		assert.NoError(t, exec(ctx, b.For(earlier), insert, 1))
		b.For(&consumer.Message{ID: "current"})
		assert.False(t, b.SetAside(consumer.Failure{Message: earlier}))
		return nil
	})
	require.NoError(t, err)
}

// A step whose use is committed no longer counts as an orphan, although its message has had no effect.
func TestSetAsideDropsTheStepUsesOfItsMessage(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	res, err := runDeferring(t, f.begin(t), func(ctx context.Context, tx pgx.Tx) error {
		b := tx.(batchTx)
		failed := &consumer.Message{ID: "failed"}
		for _, m := range []*consumer.Message{{ID: "succeeded"}, failed} {
			b.For(m)
			txguard.RecordUse(ctx, steprow.Use{})
		}
		assert.True(t, b.SetAside(consumer.Failure{Message: failed}))
		return nil
	})
	require.NoError(t, err)
	require.Len(t, res.StepUses, 1)
}

func TestLostQueuedStatementPreventsTheCommitOfABatch(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		own := tx.(batchTx).For(&consumer.Message{})
		assert.NoError(t, txguard.Queue(own, insert, unencodable))
		assert.Error(t, exec(ctx, own, "select"))
		return nil
	})
	require.ErrorContains(t, err, "no value")
}

func TestOuterSavepointUndoesMoreThanAnInnerOne(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	var rows int
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		assert.Error(t, pgx.BeginFunc(ctx, tx, func(outer pgx.Tx) error {
			assert.NoError(t, exec(ctx, outer, insert, 1))
			return pgx.BeginFunc(ctx, outer, func(pgx.Tx) error { return assert.AnError })
		}))
		return tx.QueryRow(ctx, "select count(*) from ledger").Scan(&rows)
	})
	require.NoError(t, err)
	require.Zero(t, rows)
}

// Such a statement would commit by itself, without a deduplication record.
func TestNoStatementFollowsAHiddenRollback(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeSimpleProtocol)
	for name, send := range map[string]func(pgx.Tx, string) error{
		"Exec":  func(tx pgx.Tx, sql string) error { return exec(t.Context(), tx, sql) },
		"Queue": func(tx pgx.Tx, sql string) error { return txguard.Queue(tx, sql) },
	} {
		_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
			assert.NoError(t, send(tx, "select; rollback"), name)
			assert.ErrorIs(t, exec(ctx, tx, insert, 1), txguard.ErrTransactionEnded, name)
			return nil
		})
		require.ErrorIs(t, err, txguard.ErrTransactionEnded, name)
	}
}

func TestFailedHandlerLosesItsTransaction(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	var leaked pgx.Tx
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		leaked = tx
		_ = exec(ctx, tx, "commit")
		return assert.AnError
	})
	require.ErrorIs(t, err, txguard.ErrTransactionEnded, "the handler's own error hides the cause")
	require.ErrorIs(t, exec(t.Context(), leaked, "select"), pgx.ErrTxClosed)
}

// The owner must first check that the transaction is still its own.
func TestNothingIsDeferredAfterSQLThatMayEndTheTransaction(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	deferredAfter := func(sql string) bool {
		res, err := runDeferring(t, f.begin(t), func(ctx context.Context, tx pgx.Tx) error {
			assert.NoError(t, exec(ctx, tx, sql))
			return txguard.Queue(tx, insert, 1)
		})
		require.NoError(t, err)
		return res.Deferred != nil
	}
	require.True(t, deferredAfter("select"))
	require.False(t, deferredAfter("select; rollback and chain"))
}

func TestStatementsThatDifferOnlyAtTheEndArePreparedSeparately(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	start := "insert into ledger values (0" + strings.Repeat(" + 0", 300)
	res, err := runDeferring(t, f.begin(t), func(_ context.Context, tx pgx.Tx) error {
		assert.NoError(t, txguard.QueueOne(tx, start+" + 1)"))
		return txguard.QueueOne(tx, start+" - 1)")
	})
	require.NoError(t, err)
	require.NotNil(t, res.Deferred)
	require.NotEqual(t, res.Deferred.Statements[0].Name, res.Deferred.Statements[1].Name)
}

// A queued delete that ran after the copy would remove the new rows too.
func TestQueuedStatementPrecedesEveryKindOfCall(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	for name, send := range senders {
		if strings.HasPrefix(name, "unread") {
			continue
		}
		var rows int
		_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
			assert.NoError(t, txguard.Queue(tx, "delete from ledger"))
			send(ctx, tx, 5)
			return tx.QueryRow(ctx, "select count(*) from ledger").Scan(&rows)
		})
		require.NoError(t, err, name)
		require.Equal(t, 1, rows, name)
	}
}
