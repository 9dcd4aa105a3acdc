package txguard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/recovery"
)

// After a migration has changed the result of a statement, pgx prepares it again. That does not help behind
// PgBouncer, which finds the old statement by its text for as long as the server connection lives. But PgBouncer
// closes a server connection whose client disconnects in a transaction, and that needs no access to its console.

// stalePlanError is contention, so that it uses no attempt, but its text does not suggest a lock.
type stalePlanError struct{ err error }

func (e *stalePlanError) Error() string {
	return fmt.Sprintf("%v; if that persists, run RECONNECT on PgBouncer's console, or restart the app if it has no pooler: %v",
		recovery.ErrStalePlan, e.err)
}

func (e *stalePlanError) Unwrap() []error {
	return []error{consumer.ErrContention, recovery.ErrStalePlan, e.err}
}

// isStaleInPooler reports whether a statement was already stale while it was being prepared, which shows that a
// pooler has substituted an older one.
func isStaleInPooler(err error) bool {
	return pgerr.IsStalePlan(err) && (errors.As(err, new(*pgconn.PrepareError)) || errors.As(err, new(pgx.ErrPreprocessingBatch)))
}

// closeStale closes the connection without a rollback, which would return the server connection to the pooler.
// It returns the error of the attempt, in which the statement error stale has led to the handler's error err.
func (c *Conn) closeStale(ctx context.Context, err, stale error) error {
	if c.StaleCloses.allow() {
		c.Discard(ctx)
	}
	if !pgerr.IsStalePlan(err) { // an HTTP handler reports only a status
		err = fmt.Errorf("%w; then %w", stale, err)
	}
	return &stalePlanError{err}
}

// maxStaleCloses is the number of closes per staleClosePeriod. It is five times PgBouncer's default pool size.
const (
	maxStaleCloses   = 100
	staleClosePeriod = time.Minute
)

// CloseLimit limits the connections that stale plans close. Closing never helps if the clients of one pooler
// expect different results from the same SQL. The zero value is ready to use. It is safe for concurrent use.
type CloseLimit struct {
	mu     sync.Mutex
	since  time.Time
	closes int
}

// allow reports whether a connection may be closed now, and counts it.
func (l *CloseLimit) allow() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= staleClosePeriod {
		l.since = time.Now()
		l.closes = 0
	}
	l.closes++
	return l.closes <= maxStaleCloses
}
