package txguard

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// PoolOf returns Config.Pool if ctx is the context of a handler, and otherwise nil.
func PoolOf(ctx context.Context) *pgxpool.Pool {
	if f := fencedTxOf(ctx); f != nil {
		return f.cfg.Pool
	}
	return nil
}

// RecordUse adds u to the Result.StepUses of the handler that owns ctx. It does nothing once that
// handler has returned.
func RecordUse(ctx context.Context, u steprow.Use) {
	f := fencedTxOf(ctx)
	if f == nil {
		return
	}
	g := f.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return
	}
	g.atCommit.stepUses = append(g.atCommit.stepUses, u)
	if handler := aftercommit.HandlerOf(ctx); handler != nil && g.batched && g.tenure.number == 0 {
		g.atCommit.usedEarly = append(g.atCommit.usedEarly, handler.MessageID())
	}
}

// Caller is the call of a handler that runs a step. It is safe for concurrent use.
type Caller struct {
	guard   *guard
	handler aftercommit.Handler // nil if the handler is not a runner's
}

// CallerOf returns the call that owns ctx, even if it has returned, or nil if ctx does not come from a handler.
func CallerOf(ctx context.Context) *Caller {
	g := guardOf(ctx)
	if g == nil {
		return nil
	}
	return &Caller{guard: g, handler: aftercommit.HandlerOf(ctx)}
}

// isRunning reports whether the handler has not returned yet. c may be nil.
func (c *Caller) isRunning() bool {
	if c == nil {
		return false
	}
	c.guard.mu.Lock()
	defer c.guard.mu.Unlock()
	return c.guard.isTenureOf(c.handler)
}

// BeginStep returns an error, and prevents the commit, if c is running in a batch of a consumer.Handler, or within
// CommitAhead. c may be nil.
func (c *Caller) BeginStep() error {
	if c.SenderSuffix() == aheadSuffix {
		c.guard.markRollbackOnly(errStepAhead)
		return errStepAhead
	}
	if !c.isRunning() || c.handler == nil {
		return nil
	}
	err := c.handler.BeginStep(c.guard.batched)
	if err != nil {
		c.guard.markRollbackOnly(err)
	}
	return err
}

// Steps returns the map in which package steps records what the transaction's handlers have asked for.
// It returns nil if c is nil or has returned.
func (c *Caller) Steps() *sync.Map {
	if !c.isRunning() {
		return nil
	}
	return &c.guard.fence.claim.Steps
}
