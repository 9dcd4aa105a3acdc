// Package fence detects a handler that is still running although another attempt has taken over its
// message or request.
//
// A handler's transaction holds an uncommitted deduplication row, its claim. PostgreSQL releases the
// claim when the connection is lost or a statement fails, but the handler keeps running. It can no
// longer change the database, yet it could still refund a payment that its successor has committed.
// Packages inbox and idempotency therefore put a txguard.Claim in the handler's context, and package steps
// verifies it before it compensates. A [Step] likewise tells the code within a step which call it belongs to.
package fence

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// ErrSuperseded reports that another transaction holds the claim or has committed it.
var ErrSuperseded = errors.New("another attempt has taken over this message or request")

// State describes whether a transaction still holds its locks.
type State int

const (
	// Lost means that the transaction was aborted or its connection is closed.
	Lost State = iota
	// Held means that the server has just confirmed the transaction.
	Held
	// ProbablyHeld means that the transaction cannot be checked, because its connection is busy or a
	// statement failed after a savepoint.
	ProbablyHeld
)

// Verify returns [ErrSuperseded] if another transaction holds the claim or has committed it. A lost
// claim that no other transaction has taken is valid: compensating after a failed statement is normal.
// reclaim takes the same claim in another transaction on pool. It returns false if the claim is committed.
func Verify(ctx context.Context, pool *pgxpool.Pool, state State, reclaim func(other pgx.Tx) (bool, error)) error {
	if state == Held {
		return nil
	}
	lockTimeout := "1s" // outlasts another probe, or the rollback of the handler's transaction
	if state == ProbablyHeld {
		lockTimeout = "1ms"
	}
	var free bool
	err := pgtx.InSideTx(ctx, pool, pgtx.Begin+"; set local lock_timeout = '"+lockTimeout+"'", func(tx pgx.Tx) (err error) {
		free, err = reclaim(tx)
		return err
	})
	switch {
	case state == ProbablyHeld && pgerr.Is(err, pgerr.LockNotAvailable):
		return nil
	case pgerr.IsContention(err), err == nil && !free:
		return ErrSuperseded
	}
	return err
}

// Step describes the call that package steps is making. HTTP clients use it to avoid unsafe retries.
type Step struct {
	Key         string        // the idempotency key of the call
	WithoutKeys bool          // the provider does not deduplicate
	Timeout     time.Duration // see commandlink.Step

	// Sent is set by an HTTP client when a request may have reached the provider. It outlasts that
	// request, so that a later try which fails to connect cannot make the whole call look unsent.
	Sent *atomic.Bool
}

type stepKey struct{}

// WithStep returns the context for a step's call or compensation.
func WithStep(ctx context.Context, s Step) context.Context {
	return context.WithValue(ctx, stepKey{}, s)
}

// StepFrom returns the Step that ctx carries, if any.
func StepFrom(ctx context.Context) (Step, bool) {
	s, ok := ctx.Value(stepKey{}).(Step)
	return s, ok
}
