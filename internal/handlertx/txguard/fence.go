package txguard

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
	"github.com/ackafter/ackafter/internal/handlertx/fence"
)

// Claim is the claim of one transaction; see package fence. It is a field of the guard, so that it costs no allocation.
// Its methods are safe for concurrent use, also while the handler uses the transaction.
type Claim struct {
	// BeganStep is set by package steps once the handler may have made an external call.
	BeganStep atomic.Bool

	guard               *guard
	ctx                 claimContext
	returned, succeeded atomic.Bool
}

// claimContext is context.WithValue without an allocation per transaction.
type claimContext struct {
	context.Context
	guard *guard
}

func (c *claimContext) Value(key any) any {
	if key == (aftercommit.TxKey{}) {
		return c.guard
	}
	return c.Context.Value(key)
}

// handlerContext returns a context that carries g.
func (g *guard) handlerContext(ctx context.Context) context.Context {
	g.claim.guard = g
	g.claim.ctx = claimContext{ctx, g}
	return &g.claim.ctx
}

// ClaimOf returns the claim that ctx carries, or nil. It also returns nil once the handler has
// succeeded, so that background work is not rejected because of the handler's own commit.
func ClaimOf(ctx context.Context) *Claim {
	if g := guardOf(ctx); g != nil && g.rehearsal == nil && !g.claim.succeeded.Load() {
		return &g.claim
	}
	return nil
}

// endClaim records that the handler has returned.
func (g *guard) endClaim(succeeded bool) {
	if !succeeded { // a goroutine of the handler may verify the claim after the caller has reused the slice
		g.mu.Lock()
		g.attempt.Messages = slices.Clone(g.attempt.Messages)
		g.mu.Unlock()
	}
	g.claim.succeeded.Store(succeeded)
	g.claim.returned.Store(true)
}

// Running reports whether the handler has not returned yet.
func (c *Claim) Running() bool { return !c.returned.Load() }

// LockState pings the server. It holds the guard's mutex, so that other goroutines of the handler
// wait instead of finding the connection busy.
func (c *Claim) LockState(ctx context.Context) fence.State {
	g := c.guard
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.cfg.CleanupTimeout) // cancellation would close the connection
	defer cancel()
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.ended, g.relinquish.active:
		return fence.Lost
	case g.calls.active > 0 || g.pg.IsBusy():
		return fence.ProbablyHeld
	case g.pg.Ping(ctx) != nil:
		return fence.Lost
	case g.pg.TxStatus() == 'T':
		return fence.Held
	case g.pg.TxStatus() == 'E' && g.attempt.InSavepoint: // a failed statement aborts only the savepoint
		return fence.Held
	case g.pg.TxStatus() == 'E' && g.events.eager: // the handler has set a savepoint, and may have released it
		return fence.ProbablyHeld
	}
	return fence.Lost
}

// Verify is [fence.Verify] for c.
func (c *Claim) Verify(ctx context.Context) error {
	g := c.guard
	return fence.Verify(ctx, g.cfg.Pool, c.LockState(ctx), func(other pgx.Tx) (bool, error) {
		g.mu.Lock()
		a := g.attempt
		a.Messages = slices.Clone(a.Messages)
		g.mu.Unlock()
		return a.Reclaim(ctx, other, g.cfg.Schema, a)
	})
}

// HandlerClaims reports whether the message with this ID was claimed for the handler that owns ctx or
// tx. tx may be nil.
func HandlerClaims(ctx context.Context, tx pgx.Tx, schema, subscriber, id string) bool {
	if t, ok := tx.(*handlerTx); ok && t.scope.guard.claims(schema, subscriber, id) {
		return true
	}
	c := ClaimOf(ctx)
	return c != nil && c.guard.claims(schema, subscriber, id)
}

func (g *guard) claims(schema, subscriber, id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	e := &g.events
	return !g.ended && e.schema == schema && e.subscriber == subscriber && // after the end, the caller reuses the slice
		slices.ContainsFunc(e.messages, func(m *consumer.Message) bool { return m.ID == id })
}

// ConfigOf returns the zero value unless ctx has a claim.
func ConfigOf(ctx context.Context) Config {
	if c := ClaimOf(ctx); c != nil {
		return c.guard.cfg
	}
	return Config{}
}
