package pgtx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// The library's own transactions begin with one of these statements, which "set local" may follow after a semicolon.
// They override the role's isolation level: a statement that has waited for a lock must see what its holder has
// committed, and unrelated rows must cause no serialization failure.
const (
	// Begin keeps the role's default for writing.
	Begin = "begin isolation level read committed"
	// BeginRead also works on a standby.
	BeginRead = Begin + " read only"
	// BeginWrite overrides default_transaction_read_only, and fails on a standby.
	BeginWrite = Begin + " read write"
)

// WaitingMigration begins the application_name of a transaction whose migration waits for a table. The name of the file follows.
const WaitingMigration = "ackafter migration "

// InTx runs f in a transaction that starts with begin, and commits it if f returns nil. Like [WithConn], it may call f again.
func InTx(ctx context.Context, pool *pgxpool.Pool, begin string, f func(pgx.Tx) error) error {
	return WithConn(ctx, pool, func(conn *pgxpool.Conn) error { return inTx(ctx, conn, begin, f) })
}

// InConfirmedTx is like [InTx], but returns nil only if [CheckCommit] does. After an error, inDoubt reports whether
// f had succeeded, so that the transaction may have committed. begin or f must evaluate [DurableSQL].
func InConfirmedTx(ctx context.Context, pool *pgxpool.Pool, begin string, f func(pgx.Tx) error) (inDoubt bool, err error) {
	written := false
	err = WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		err := inTx(ctx, conn, begin, func(tx pgx.Tx) error {
			err := f(tx)
			written = err == nil
			return err
		})
		if err != nil {
			return err
		}
		return CheckCommit(ctx, conn)
	})
	return err != nil && written, err
}

func inTx(ctx context.Context, conn *pgxpool.Conn, begin string, f func(pgx.Tx) error) error {
	return pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: begin}, f)
}

// InSavepoint runs f after a savepoint of tx. If f fails, it undoes the work of f and releases its locks, and tx stays usable.
func InSavepoint(ctx context.Context, tx pgx.Tx, f func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, tx, f)
}

// InBatch runs the statements that add queues as one transaction. Unlike [InTx], it takes one round trip, so that a frozen
// process keeps no lock. begin must be a single statement. Like [WithConn], it may call add again.
func InBatch(ctx context.Context, pool *pgxpool.Pool, begin string, add func(*pgx.Batch)) error {
	return WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		var b pgx.Batch
		b.Queue(begin)
		add(&b)
		b.Queue("commit")
		return conn.SendBatch(ctx, &b).Close()
	})
}

// InSideTx runs f in a transaction that starts with begin, and always rolls it back. Unlike [InTx], it opens its own
// connection, because the caller may hold the only one of pool, or f may need it.
func InSideTx(ctx context.Context, pool *pgxpool.Pool, begin string, f func(pgx.Tx) error) error {
	side, err := pgxpool.NewWithConfig(ctx, ConfigLike(pool, 1)) // unlike pgx.Connect, a pool runs the hooks
	if err != nil {
		return err
	}
	defer side.Close()
	tx, err := side.BeginTx(ctx, pgx.TxOptions{BeginQuery: begin})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // closing the connection also rolls back
	return f(tx)
}
