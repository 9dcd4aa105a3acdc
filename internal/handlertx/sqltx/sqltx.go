// Package sqltx exposes a pgx.Tx as a *sql.Tx, through a driver whose only connection is that
// transaction. It mirrors pgx's stdlib driver, which needs a *pgx.Conn and so would bypass txguard.
package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// ErrControl is returned by Commit and Rollback of the *sql.Tx.
var ErrControl = errors.New("the method Commit or Rollback was called on a *sql.Tx that is only lent: remove the call, also a deferred one")

// Run calls f with tx as a *sql.Tx and leaves tx open. Afterward it waits for running statements and
// closes open rows. It returns f's error, joined with ErrControl if f tried to end the transaction,
// and with the error of an unsent rollback to a savepoint, of a query argument that panicked, or of a
// column that a migration has made unreadable.
func Run(ctx context.Context, tx pgx.Tx, f func(*sql.Tx) error) (err error) {
	c := &conn{tx: tx}
	db := sql.OpenDB(c) // not cached: a DB has a goroutine, and users would have to close it
	defer db.Close()
	// On cancellation database/sql would call Rollback, which would look like a call by f.
	lent, err := db.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return err
	}
	defer func() {
		// Only the first call that ends a *sql.Tx reaches the driver.
		if errors.Is(lent.Rollback(), sql.ErrTxDone) && !errors.Is(err, ErrControl) {
			err = errors.Join(err, ErrControl)
		}
		if fault := c.fault.Load(); fault != nil && !errors.Is(err, *fault) {
			err = errors.Join(err, *fault)
		}
	}()
	return f(lent)
}

type locationKey struct{}

// WithLocation makes a query read a timestamp without time zone as a time in location, unless that is nil.
func WithLocation(ctx context.Context, location *time.Location) context.Context {
	if location == nil {
		return ctx
	}
	return context.WithValue(ctx, locationKey{}, location)
}

// ReportCanceled aborts tx if ctx caused err, the result of a statement on tx. database/sql rejects
// such a statement without calling the driver, so the others could still be committed. tx may come
// from Run or from any driver. It returns err.
func ReportCanceled(ctx context.Context, tx *sql.Tx, err error) error {
	if err == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	live, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_, reported := tx.ExecContext(live, "select", dropped{ctx})
	if errors.Is(reported, errReported) {
		return err
	}
	if _, aborted := tx.ExecContext(live, abortStatement); !isServerError(aborted) {
		_ = tx.Rollback() // the statement was not sent, for example because rows are open
	}
	return err
}

// Fail aborts tx, which may come from any driver, and returns err. If tx comes from Run, that returns err too,
// even after a rollback to a savepoint.
func Fail(ctx context.Context, tx *sql.Tx, err error) error {
	live, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_, _ = tx.ExecContext(live, "select", failure{err})
	// The server's error has the text of err, for a caller that sees only the aborted transaction.
	if _, aborted := tx.ExecContext(live, "select $1::text::int", err.Error()); !isServerError(aborted) {
		_ = tx.Rollback() // the statement was not sent, for example because rows are open
	}
	return err
}

// failure is an argument that carries the error of Fail to conn.ExecContext. Other drivers reject it.
type failure struct{ err error }

// abortStatement fails in PostgreSQL. Until a rollback to a savepoint, the transaction then rejects
// every statement and cannot commit.
const abortStatement = "select 'a statement was not sent, because its context was done'::int"

const abortTimeout = 10 * time.Second

// isServerError recognizes the errors of both pgx and lib/pq.
func isServerError(err error) bool {
	var server interface{ SQLState() string }
	return errors.As(err, &server)
}

// dropped is an argument that carries a canceled context past database/sql to conn.ExecContext,
// which returns errReported. Other drivers reject it.
type dropped struct{ ctx context.Context }

var errReported = errors.New("the canceled statement was reported")

// abort makes c.tx fail, after database/sql has dropped a statement because canceled is done.
func (c *conn) abort(ctx, canceled context.Context) {
	_, _ = c.tx.Exec(canceled, "select") // fails in pgx, where the guard of a handler's transaction sees it
	_, err := c.tx.Exec(ctx, abortStatement)
	if guarded := errors.Is(err, canceled.Err()); !guarded && !isServerError(err) {
		_ = c.fail(fmt.Errorf("a statement was not sent: %w", canceled.Err()))
	}
}
