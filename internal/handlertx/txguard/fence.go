package txguard

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/fence"
)

// fencedTx implements fence.Tx. It is a field of the guard, so that it costs no allocation.
type fencedTx struct {
	claim   fence.Claim
	guard   *guard
	cfg     Config
	attempt Attempt // protected by guard.mu
}

// begin returns the handler's context.
func (f *fencedTx) begin(ctx context.Context, g *guard, cfg Config, a Attempt) context.Context {
	f.guard = g
	f.cfg = cfg
	f.attempt = a
	if a.Reclaim == nil {
		return ctx
	}
	return f.claim.Begin(ctx, f, cfg.Pool)
}

func (f *fencedTx) end(succeeded bool) {
	if !succeeded { // a goroutine of the handler may verify the claim after the caller has reused the slice
		f.guard.mu.Lock()
		f.attempt.Messages = slices.Clone(f.attempt.Messages)
		f.guard.mu.Unlock()
	}
	f.claim.End(succeeded)
}

// LockState pings the server. It holds the guard's mutex, so that other goroutines of the handler
// wait instead of finding the connection busy.
func (f *fencedTx) LockState(ctx context.Context) fence.State {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.cfg.CleanupTimeout) // cancellation would close the connection
	defer cancel()
	g := f.guard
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
	case g.pg.TxStatus() == 'E' && f.attempt.InSavepoint: // a failed statement aborts only the savepoint
		return fence.Held
	case g.pg.TxStatus() == 'E' && g.events.eager: // the handler has set a savepoint, and may have released it
		return fence.ProbablyHeld
	}
	return fence.Lost
}

func (f *fencedTx) Reclaim(ctx context.Context, tx pgx.Tx) (bool, error) {
	f.guard.mu.Lock()
	a := f.attempt
	a.Messages = slices.Clone(a.Messages)
	f.guard.mu.Unlock()
	return a.Reclaim(ctx, tx, f.cfg.Schema, a)
}

// HandlerClaims reports whether the message with this ID was claimed for the handler that owns ctx or
// tx. tx may be nil.
func HandlerClaims(ctx context.Context, tx pgx.Tx, schema, subscriber, id string) bool {
	if t, ok := tx.(*handlerTx); ok && t.scope.guard.claims(schema, subscriber, id) {
		return true
	}
	f := fencedTxOf(ctx)
	return f != nil && f.guard.claims(schema, subscriber, id)
}

func (g *guard) claims(schema, subscriber, id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	e := &g.events
	return !g.ended && e.schema == schema && e.subscriber == subscriber && // after the end, the caller reuses the slice
		slices.ContainsFunc(e.messages, func(m *consumer.Message) bool { return m.ID == id })
}

// SchemaOf returns Config.Schema if ctx is the context of a running handler, and otherwise "".
func SchemaOf(ctx context.Context) string {
	if f := fencedTxOf(ctx); f != nil {
		return f.cfg.Schema
	}
	return ""
}

// fencedTxOf returns nil unless ctx is the context of a running handler.
func fencedTxOf(ctx context.Context) (f *fencedTx) {
	if claim := fence.FromContext(ctx); claim != nil {
		f, _ = claim.Tx().(*fencedTx)
	}
	return f
}
