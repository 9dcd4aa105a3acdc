package inbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/util/validate"
	"github.com/ackafter/ackafter/migrations"
)

// callerTx is a transaction that the caller owns, of either pgx or database/sql.
type callerTx struct {
	native pgx.Tx
	std    *sql.Tx
}

// resolveSchema validates t and schema, and applies the default schema.
func (t callerTx) resolveSchema(ctx context.Context, schema string) (string, error) {
	if t.std == nil && validate.IsNil(t.native) {
		return "", errors.New("inbox: tx is nil: pass the transaction that makes the change")
	}
	if err := pgtext.CheckSchema(schema); err != nil {
		return "", fmt.Errorf("inbox: %w", err)
	}
	return cmp.Or(schema, txguard.ConfigOf(ctx).Schema, migrations.DefaultSchema), nil
}

// exec returns the number of affected rows.
func (t callerTx) exec(ctx context.Context, query string, args ...any) (int64, error) {
	if t.std == nil {
		tag, err := t.native.Exec(ctx, query, args...)
		return tag.RowsAffected(), err
	}
	result, err := t.std.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// QueryRow implements migrations.Queryer. With either driver, a missing row matches sql.ErrNoRows.
func (t callerTx) QueryRow(ctx context.Context, query string, args ...any) pgx.Row {
	if t.std == nil {
		return t.native.QueryRow(ctx, query, args...)
	}
	if len(args) > 0 && args[0] == pgx.QueryExecModeExec { // unknown to other drivers
		args = args[1:]
	}
	return t.std.QueryRowContext(ctx, query, args...)
}

// explainCallerError adds the cause or the remedy to the error of a statement on a callerTx.
func explainCallerError(err error, schema string, needed pgrole.Grants) error {
	switch {
	case pgerr.IsContention(err):
		return fmt.Errorf("%w: %w", consumer.ErrContention, err)
	case pgerr.Is(err, pgerr.InFailedTransaction):
		return fmt.Errorf("an earlier statement failed, so the transaction must be rolled back: %w", err)
	}
	return pgrole.WithRemedy(err, schema, needed)
}
