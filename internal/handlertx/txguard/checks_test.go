package txguard_test

import (
	"context"
	"database/sql/driver"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/handlertx/fence"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
)

// A step makes its external call if AwaitChecks returns nil.
func TestCheckThatHasNotPassedStopsAStep(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeSimpleProtocol)
	queueCheck := func(tx pgx.Tx) { assert.NoError(t, txguard.QueueOne(tx, "delete from ledger")) }
	for name, c := range map[string]struct {
		want  error
		await func(context.Context, pgx.Tx) error
	}{
		"another statement has sent it": {pgx.ErrNoRows, func(ctx context.Context, tx pgx.Tx) error {
			queueCheck(tx)
			_ = exec(ctx, tx, "select")
			return txguard.AwaitChecks(ctx)
		}},
		"the step is canceled": {context.Canceled, func(ctx context.Context, tx pgx.Tx) error {
			queueCheck(tx)
			return txguard.AwaitChecks(canceled(ctx))
		}},
		"rows are open": {txguard.ErrChecksUnsent, func(ctx context.Context, tx pgx.Tx) error {
			rows, _ := tx.Query(ctx, "select 1")
			defer rows.Close()
			queueCheck(tx)
			return txguard.AwaitChecks(ctx)
		}},
		"a call is active": {txguard.ErrChecksUnsent, func(ctx context.Context, tx pgx.Tx) (err error) {
			_ = exec(ctx, tx, insert, valuer(func() (driver.Value, error) {
				queueCheck(tx)
				err = txguard.AwaitChecks(ctx)
				return int64(1), nil
			}))
			return err
		}},
		"the transaction has ended": {txguard.ErrTransactionEnded, func(ctx context.Context, tx pgx.Tx) error {
			rows, _ := tx.Query(ctx, "select 1; rollback")
			queueCheck(tx)
			rows.Close()
			return txguard.AwaitChecks(ctx)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := runDeferring(t, f.begin(t), func(ctx context.Context, tx pgx.Tx) error {
				assert.ErrorIs(t, c.await(ctx, tx), c.want)
				return assert.AnError
			})
			require.Error(t, err)
		})
	}
}

// Another worker may have taken the message, whose external calls a compensation would then undo.
func TestClaimIsLostWithItsTransaction(t *testing.T) {
	f := newFixture(t, pgx.QueryExecModeCacheStatement)
	for name, lose := range map[string]func(context.Context, pgx.Tx, *txguard.Conn){
		"failed statement":  func(ctx context.Context, tx pgx.Tx, _ *txguard.Conn) { _ = exec(ctx, tx, "select 1/0") },
		"broken connection": func(_ context.Context, _ pgx.Tx, conn *txguard.Conn) { _ = conn.PgConn().Conn().Close() },
	} {
		t.Run(name, func(t *testing.T) {
			conn := f.begin(t)
			var claim *txguard.Claim
			_, err := runDeferring(t, conn, func(ctx context.Context, tx pgx.Tx) error {
				claim = txguard.ClaimOf(ctx)
				assert.Equal(t, fence.Held, claim.LockState(ctx))
				lose(ctx, tx, conn)
				assert.Equal(t, fence.Lost, claim.LockState(ctx))
				return nil
			})
			require.Error(t, err)
			require.Equal(t, fence.Lost, claim.LockState(t.Context()), "after the handler has returned")
		})
	}
}
