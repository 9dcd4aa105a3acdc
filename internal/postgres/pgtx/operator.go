package pgtx

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// ReadOnly runs an operator's queries in a transaction that does not queue behind a migration's lock.
// It turns JIT off, because compiling them would take longer than running them.
func ReadOnly(ctx context.Context, pool *pgxpool.Pool, f func(pgx.Tx) error) error {
	const begin = "begin isolation level read committed read only; set local lock_timeout = '1s'; set local jit = off"
	return WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		return pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, f)
	})
}

// ErrUnconfirmed is wrapped by [Durably] if the commit was sent, or may have been, and its result is unknown.
var ErrUnconfirmed = errors.New("the change is not confirmed: it may have been applied, and a failover may undo it; " +
	"check again when the database is available")

// Durably runs an operator's change in a transaction, and returns nil only if [CheckCommit] does.
func Durably(ctx context.Context, pool *pgxpool.Pool, f func(pgx.Tx) error) error {
	const begin = "begin isolation level read committed; set local lock_timeout = '5s'; set local client_min_messages = warning; select " + DurableSQL
	written := false
	err := WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, func(tx pgx.Tx) error {
			err := f(tx)
			written = err == nil
			return err
		})
		return cmp.Or(err, CheckCommit(ctx, conn))
	})
	if err != nil && written {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	}
	return err
}
