package txguard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// Classify wraps a handler's error as an outage or contention if this connection caused it, as opposed
// to another service that the handler calls. last is the latest statement error, which err may hide.
func (c *Conn) Classify(ctx context.Context, err, last error) error {
	if hidesCause(err, last) && c.PgConn().TxStatus() == 'E' {
		err = fmt.Errorf("%w; then %w", last, err)
	}
	var pgErr *pgconn.PgError
	isPgErr := errors.As(err, &pgErr)
	switch {
	case isPgErr && IsTransactionTimeout(pgErr):
		return err
	case c.PgConn().IsClosed():
		return c.classifyClosed(ctx, err, last)
	case !isPgErr || (c.PgConn().TxStatus() == 'T' && !isOwnError(pgErr, last)):
		return err // the error may come from another database
	case pgerr.IsStalePlan(pgErr):
		return &stalePlanError{err}
	case pgerr.IsContention(pgErr):
		return fmt.Errorf("%w: %w", consumer.ErrContention, err)
	case pgerr.IsOutage(pgErr) && !isStatementLocal(pgErr), pgerr.IsUndefinedOrDenied(pgErr) && !consumer.IsPermanent(err):
		return fmt.Errorf("%w: %w", PossibleOutage(pgErr), err)
	}
	return err
}

// hidesCause reports whether err only says that the transaction is aborted, while last says why.
func hidesCause(err, last error) bool {
	if last == nil {
		return false
	}
	return pgerr.Is(err, pgerr.InFailedTransaction) && !pgerr.Is(last, pgerr.InFailedTransaction)
}

// classifyClosed reports a closed connection as an outage, unless the handler made pgx close it.
func (c *Conn) classifyClosed(ctx context.Context, err, last error) error {
	c.Release() // frees a connection for reachable
	closedByClient := isClosedByClient(err) || isClosedByClient(last)
	if closedByClient && c.reachable(ctx) {
		return err
	}
	return fmt.Errorf("inbox: connection lost: %w: %w", consumer.ErrOutage, err)
}

// maybeInherited reports whether another handler of the batch may have caused err by setting a role,
// a search_path or READ ONLY.
func (c *Conn) maybeInherited(err error) bool {
	var pgErr *pgconn.PgError
	return !c.PgConn().IsClosed() && errors.As(err, &pgErr) && (pgerr.IsUndefinedOrDenied(pgErr) || pgErr.Code == pgerr.ReadOnlyTransaction)
}

// reachable reports whether the database responds promptly on another connection.
func (c *Conn) reachable(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reachableTimeout)
	defer cancel()
	return pgtx.WithConn(ctx, c.Pool, func(conn *pgxpool.Conn) error { return conn.Ping(ctx) }) == nil
}

const reachableTimeout = time.Second

// annotatePoolExhausted adds a hint to a handler's timeout if it may have been waiting for the pool.
func (c *Conn) annotatePoolExhausted(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if stat := c.Pool.Stat(); stat.AcquiredConns() == stat.MaxConns() && stat.CanceledAcquireCount() > 0 {
		return fmt.Errorf("%w (all %d connections of the pool are in use: if the handler waited for one, "+
			"raise pool_max_conns, or let it use its tx only)", err, stat.MaxConns())
	}
	return err
}
