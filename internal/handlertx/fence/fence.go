// Package fence detects a handler that is still running although another attempt has taken over its
// message or request.
//
// A handler's transaction holds an uncommitted deduplication row, its claim. PostgreSQL releases the
// claim when the connection is lost or a statement fails, but the handler keeps running. It can no
// longer change the database, yet it could still refund a payment that its successor has committed.
// Packages inbox and idempotency therefore put a [Claim] in the handler's context, and package steps
// verifies it before it compensates.
package fence

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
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

// Tx is a handler's transaction. Its methods must be safe to call while the handler uses it.
type Tx interface {
	aftercommit.Tx
	LockState(ctx context.Context) State
	// Reclaim takes the same claim in another transaction. It returns false if the claim is committed.
	Reclaim(ctx context.Context, other pgx.Tx) (bool, error)
}

// Claim is the claim of one transaction. After Begin, its methods are safe for concurrent use.
type Claim struct {
	// BeganStep is set by package steps once the handler may have made an external call.
	BeganStep atomic.Bool

	tx                  Tx
	pool                *pgxpool.Pool
	ctx                 claimContext
	returned, succeeded atomic.Bool
}

// claimContext is context.WithValue without an allocation per transaction.
type claimContext struct {
	context.Context
	claim *Claim
}

func (c *claimContext) Value(key any) any {
	if key == (aftercommit.TxKey{}) {
		return c.claim
	}
	return c.Context.Value(key)
}

// Begin initializes c for tx, a transaction on pool, and returns a context that carries c. pool is nil for a
// transaction without a claim, which FromContext does not return.
func (c *Claim) Begin(ctx context.Context, tx Tx, pool *pgxpool.Pool) context.Context {
	c.tx = tx
	c.pool = pool
	c.ctx = claimContext{ctx, c}
	return &c.ctx
}

// FromContext returns the claim that ctx carries, or nil. It also returns nil once the handler has
// succeeded, so that background work is not rejected because of the handler's own commit.
func FromContext(ctx context.Context) *Claim {
	if c, ok := ctx.Value(aftercommit.TxKey{}).(*Claim); ok && c.pool != nil && !c.succeeded.Load() {
		return c
	}
	return nil
}

// Tx returns the transaction that was passed to Begin.
func (c *Claim) Tx() Tx { return c.tx }

// AfterCommit implements aftercommit.Tx.
func (c *Claim) AfterCommit() *aftercommit.List { return c.tx.AfterCommit() }

// End records that the handler has returned.
func (c *Claim) End(succeeded bool) {
	c.succeeded.Store(succeeded)
	c.returned.Store(true)
}

// Running reports whether the handler has not returned yet.
func (c *Claim) Running() bool { return !c.returned.Load() }

// Verify returns [ErrSuperseded] if another transaction holds the claim or has committed it. A lost
// claim that no other transaction has taken is valid: compensating after a failed statement is normal.
func (c *Claim) Verify(ctx context.Context) error {
	state := c.tx.LockState(ctx)
	if state == Held {
		return nil
	}
	lockTimeout := "1s" // outlasts another probe, or the rollback of the handler's transaction
	if state == ProbablyHeld {
		lockTimeout = "1ms"
	}
	free, err := c.probe(ctx, lockTimeout)
	switch {
	case state == ProbablyHeld && pgerr.Is(err, pgerr.LockNotAvailable):
		return nil
	case pgerr.IsContention(err), err == nil && !free:
		return ErrSuperseded
	}
	return err
}

// probe tries to take the claim, and rolls back.
func (c *Claim) probe(ctx context.Context, lockTimeout string) (free bool, err error) {
	err = pgtx.InSideTx(ctx, c.pool, pgtx.Begin+"; set local lock_timeout = '"+lockTimeout+"'", func(tx pgx.Tx) (err error) {
		free, err = c.tx.Reclaim(ctx, tx)
		return err
	})
	return free, err
}
