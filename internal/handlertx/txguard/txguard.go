// Package txguard lends an open transaction to user code and makes sure that the work of that code
// commits completely or not at all.
//
// The handler gets a pgx.Tx that cannot commit, roll back or expose its connection, and that stops
// working when the handler returns. The package then checks for ignored errors, unread rows and
// goroutines that still use the connection. Beginning and committing are left to the caller.
//
// Error texts start with "inbox:" because they are stored in failed_messages and grouped by text.
package txguard

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/handlertx/sqltx"
)

// WithSQL calls f with tx as a *sql.Tx; see inbox.WithSQL.
func WithSQL(ctx context.Context, tx pgx.Tx, f func(tx *sql.Tx) error) error {
	err := sqltx.Run(ctx, tx, f)
	if t, ok := tx.(*handlerTx); ok {
		// database/sql drops a statement whose context is done without calling the driver.
		_ = t.scope.abort(ctx.Err())
	}
	if errors.Is(err, sqltx.ErrControl) {
		return fmt.Errorf("%w: %w", ErrTransactionControl, err)
	}
	return err
}
