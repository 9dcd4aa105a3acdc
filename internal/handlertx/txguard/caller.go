package txguard

import (
	"cmp"
	"context"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// RecordUse adds u to the Result.StepUses of the handler that owns ctx. It does nothing once that
// handler has returned.
func RecordUse(ctx context.Context, u steprow.Use) {
	c := ClaimOf(ctx)
	if c == nil {
		return
	}
	g := c.guard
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

// Caller is one call of a handler, for the library code that this handler calls. It is safe for concurrent use.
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

// Rules restrict one transaction further. Package txrules implements them.
type Rules interface {
	// CheckStatement precedes each statement, and CheckWrite each other change. They may be called concurrently.
	CheckStatement(ctx context.Context, sql string) error
	CheckWrite(ctx context.Context) error
	// CheckCommit can prevent the commit. SetAside reports a message whose work does not commit with its batch.
	// They are called with the guard locked.
	CheckCommit() error
	SetAside(messageID string)
}

// State describes a running Caller. It is zero for any other.
type State struct {
	Rules            Rules
	Handler          aftercommit.Handler // nil if the handler is not a runner's
	Batched          bool                // several messages share the transaction
	Suffix           string              // follows the subscriber in derived IDs; empty except within CommitAhead
	UsedAfterFailure bool                // an error that prevents the commit has rejected a statement
}

// WhileRunning calls f with the guard locked, unless c is nil or has returned. An error of f is returned, and makes every
// further statement and the commit fail.
func (c *Caller) WhileRunning(f func(State) error) error {
	if c == nil {
		return nil
	}
	g := c.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isTenureOf(c.handler) {
		return nil
	}
	err := f(State{Rules: g.rules, Handler: c.handler, Batched: g.batched, Suffix: g.events.suffix, UsedAfterFailure: g.usedAfterFailure})
	g.rollbackOnly = cmp.Or(g.rollbackOnly, err)
	return err
}

// State returns the current state of c, which may be nil.
func (c *Caller) State() (current State) {
	_ = c.WhileRunning(func(s State) error {
		current = s
		return nil
	})
	return current
}

// isRunning reports whether the handler has not returned yet. c may be nil.
func (c *Caller) isRunning() bool { return c.State().Rules != nil }
