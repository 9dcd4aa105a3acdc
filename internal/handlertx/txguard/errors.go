package txguard

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// Errors for misuse of the transaction. Package inbox exports and documents them.
var (
	ErrTransactionEnded = errors.New("inbox: the handler ended its transaction by SQL: return nil to commit it, or an error to roll it back")
	ErrSQLFailed        = errors.New("inbox: the handler returned nil although a statement had failed, which aborts the transaction")
	ErrTransactionBusy  = errors.New("inbox: the handler returned while its transaction was in use: " +
		"close the rows of each query, and wait for each goroutine")
	ErrTransactionControl = errors.New("inbox: the transaction is not the handler's to end: return nil to commit it, or an error to roll it back; " +
		"code that asks for the connection can run on the *sql.Tx of inbox.SQL")
)

// blamed attributes err to m. Outside a batch m is nil, and err is returned unchanged.
func blamed(m *consumer.Message, err error) error {
	if m == nil {
		return err
	}
	return consumer.Blame(m, err)
}

// UnknownOutcome wraps the error of a commit that may or may not have succeeded.
func UnknownOutcome(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer in time: check the network and any synchronous standby: %w", err)
	}
	return fmt.Errorf("inbox: commit: %w: %w", consumer.ErrOutcomeUnknown, err)
}

// PossibleOutage returns the sentinel for a server error that may affect all messages.
func PossibleOutage(err *pgconn.PgError) error {
	switch err.Code {
	case pgerr.DiskFull:
		return consumer.ErrDiskFull
	case pgerr.ConnectionFailure: // messages for other data nodes succeed, which must not count against this one
		return consumer.ErrOutage
	}
	return consumer.ErrPossibleOutage
}

// isStatementLocal reports whether an outage code on a working connection concerns only the statement,
// as with an unreachable foreign server or temp_file_limit.
func isStatementLocal(err *pgconn.PgError) bool {
	return pgerr.Is(err, pgerr.ClassConnection, pgerr.ConfigurationLimit) && err.Code != pgerr.ConnectionFailure
}

// isOwnError reports whether pgErr is last, the latest statement error of this transaction.
func isOwnError(pgErr *pgconn.PgError, last error) bool {
	var own *pgconn.PgError
	return errors.As(last, &own) && own == pgErr
}

// isClosedByClient reports whether pgx closes a healthy connection after err: on cancellation, and for
// a batch argument that it cannot encode. Only the error text distinguishes that from a network error.
func isClosedByClient(err error) bool {
	var batch pgx.ErrPreprocessingBatch
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) ||
		(errors.As(err, &batch) && strings.HasPrefix(batch.Error(), "error preprocessing batch (build)"))
}

// catchPanic converts a panic of an argument or tracer into an error. Otherwise the handler of another
// message, which triggered the flush, could recover and continue without the queued statements.
func catchPanic(err *error) {
	if v := recover(); v != nil {
		*err = &consumer.PanicError{Value: v, Stack: debug.Stack()}
	}
}

// IsTransactionTimeout reports whether the server closed the connection because the handler was slow.
func IsTransactionTimeout(err *pgconn.PgError) bool {
	return err.Code == pgerr.IdleInTransactionTimeout || err.Code == pgerr.TransactionTimeout
}
