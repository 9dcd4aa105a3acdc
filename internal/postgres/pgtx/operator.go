package pgtx

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// ReadOnly runs an operator's queries in a transaction that does not queue behind a migration's lock.
// It turns JIT off, because compiling them would take longer than running them.
func ReadOnly(ctx context.Context, pool *pgxpool.Pool, f func(pgx.Tx) error) error {
	return InTx(ctx, pool, BeginRead+"; set local lock_timeout = '1s'; set local jit = off", f)
}

// ErrUnconfirmed is wrapped by [Durably] if the commit was sent, or may have been, and its result is unknown.
var ErrUnconfirmed = errors.New("the change is not confirmed: it may have been applied, and a failover may undo it; " +
	"check again when the database is available")

// Durably runs an operator's change in a transaction, and returns nil only if [CheckCommit] does.
func Durably(ctx context.Context, pool *pgxpool.Pool, f func(pgx.Tx) error) error {
	const begin = Begin + "; set local lock_timeout = '5s'; set local client_min_messages = warning; select " + DurableSQL
	inDoubt, err := InConfirmedTx(ctx, pool, begin, f)
	if inDoubt {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	}
	return err
}
