package txguard_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/handlertx/txrules"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
)

// begin returns a connection with an open transaction, which is rolled back at the end of the test.
func (f fixture) begin(t *testing.T) *txguard.Conn {
	t.Helper()
	pooled, err := f.pool.Acquire(t.Context())
	require.NoError(t, err)
	conn := &txguard.Conn{Config: txguard.Config{Pool: f.pool, CleanupTimeout: time.Minute}, Pooled: pooled}
	t.Cleanup(conn.Release)
	t.Cleanup(func() { conn.Rollback(t.Context()) })
	_, err = pooled.Exec(t.Context(), "begin")
	require.NoError(t, err)
	return conn
}

// runDeferring runs handle as the inbox does: it has a claim, and its queued statements may be sent with the commit.
func runDeferring(t *testing.T, conn *txguard.Conn, handle func(context.Context, pgx.Tx) error) (txguard.Result, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // without a deadline, nothing is deferred
	defer cancel()
	attempt := txguard.Attempt{
		Rules:   new(txrules.Rules),
		Encoder: &txguard.Encoder{},
		Reclaim: func(context.Context, pgx.Tx, string, txguard.Attempt) (bool, error) { return true, nil },
	}
	return conn.Run(ctx, attempt, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error { return handle(ctx, tx) })
}

func writeEvent(ctx context.Context, tx pgx.Tx) error {
	return exec(ctx, tx, "", &outboxrow.Insert{Rows: []outboxrow.Row{{}}})
}

// Nothing is sent after the statements that go with the commit, so the other changes must not commit either.
func TestWorkAfterFlushPreventsTheCommit(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	for name, c := range map[string]struct {
		want error
		late func(context.Context, pgx.Tx) error
	}{
		"event":     {txguard.ErrTransactionBusy, writeEvent},
		"statement": {txguard.ErrTransactionBusy, func(_ context.Context, tx pgx.Tx) error { return txguard.Queue(tx, insert, 2) }},
		"failure": {assert.AnError, func(_ context.Context, tx pgx.Tx) error {
			txguard.MarkRollbackOnly(tx, assert.AnError)
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := runDeferring(t, f.begin(t), func(ctx context.Context, tx pgx.Tx) error {
				assert.NoError(t, txguard.Queue(tx, insert, 1))
				assert.NoError(t, tx.(batchTx).Flush(ctx, nil))
				assert.NoError(t, c.late(ctx, tx.(batchTx).For(&consumer.Message{})))
				return nil
			})
			require.ErrorIs(t, err, c.want)
		})
	}
}

// Each handler ignores the error that tells it about the loss.
func TestLostWorkPreventsTheCommit(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	for name, handle := range map[string]func(context.Context, *testing.T, pgx.Tx){
		"a statement cannot be deferred": func(ctx context.Context, t *testing.T, tx pgx.Tx) {
			assert.NoError(t, txguard.Queue(tx, insert, unencodable))
			_ = tx.(batchTx).Flush(ctx, nil)
		},
		"the surviving callbacks are unknown": func(ctx context.Context, t *testing.T, tx pgx.Tx) {
			assert.NoError(t, exec(ctx, tx, "savepoint a"))
			assert.NoError(t, txguard.AfterCommit(ctx, func(context.Context) {}))
			assert.NoError(t, exec(ctx, tx, "release a"))
			_ = tx.(batchTx).Flush(canceled(ctx), nil)
		},
		"a later savepoint hides an unsent rollback": func(ctx context.Context, t *testing.T, tx pgx.Tx) {
			outer, err := tx.Begin(ctx)
			require.NoError(t, err)
			assert.NoError(t, exec(ctx, outer, insert, 1))
			assert.NoError(t, exec(ctx, outer, "savepoint later"))
			_ = outer.Rollback(canceled(ctx))
			_ = exec(ctx, tx, "rollback to later")
		},
		"an earlier handler tries to roll back": func(ctx context.Context, _ *testing.T, tx pgx.Tx) {
			earlier := tx.(batchTx).For(&consumer.Message{})
			_ = exec(canceled(ctx), tx.(batchTx).For(&consumer.Message{}), insert, 1)
			_ = exec(ctx, earlier, "rollback to a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := runDeferring(t, f.begin(t), func(ctx context.Context, tx pgx.Tx) error {
				handle(ctx, t, tx)
				return nil
			})
			require.Error(t, err)
		})
	}
}

// Another handler of a batch could run it by its name, and undo the work of this one.
func TestRollbackCannotBePrepared(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	_, err := f.lend(t, func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Prepare(ctx, "undo", "rollback to a")
		return err
	})
	require.ErrorContains(t, err, "cannot be prepared")
}

// The message must not be set aside, because its work may have been committed.
func TestDeferredStatementWithoutAResponseHasAnUnknownOutcome(t *testing.T) {
	conn := newFixture(t, pgx.QueryExecModeCacheStatement).begin(t)
	res, err := runDeferring(t, conn, func(_ context.Context, tx pgx.Tx) error { return txguard.Queue(tx, insert, 1) })
	require.NoError(t, err)
	require.ErrorIs(t, conn.ClassifyDeferred(t.Context(), res.Deferred, 0, io.ErrUnexpectedEOF), consumer.ErrOutcomeUnknown)
}

// The next commit on that connection would include the work of the failed handler.
func TestFailedRollbackDiscardsTheConnection(t *testing.T) {
	conn := newFixture(t, pgx.QueryExecModeCacheStatement).begin(t)
	conn.CleanupTimeout = -1 // the rollback is not sent
	conn.Rollback(t.Context())
	require.False(t, conn.Held())
}
