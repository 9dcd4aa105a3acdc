package pgtx

import (
	"cmp"
	"context"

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

// Durably runs an operator's change in a transaction, and returns nil only if [CheckCommit] does.
func Durably(ctx context.Context, pool *pgxpool.Pool, f func(pgx.Tx) error) error {
	const begin = "begin isolation level read committed; set local lock_timeout = '5s'; set local client_min_messages = warning; select " + DurableSQL
	return WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, f)
		return cmp.Or(err, CheckCommit(ctx, conn))
	})
}
