package txguard

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/steprow"
)

// stepUse is a use of a step, and in a batch the message whose handler has made it.
type stepUse struct {
	steprow.Use
	m *consumer.Message
}

// PoolOf returns Config.Pool if ctx is the context of a handler, and otherwise nil.
func PoolOf(ctx context.Context) *pgxpool.Pool {
	if f := fencedTxOf(ctx); f != nil {
		return f.pool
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
	if !g.ended {
		g.stepUses = append(g.stepUses, stepUse{u, g.message})
	}
}

// committedUses leaves out the messages that are set aside, whose work does not commit with the
// batch. It must be called after end.
func (g *guard) committedUses() (uses []steprow.Use) {
	for _, u := range g.stepUses {
		if !slices.ContainsFunc(g.failures, func(f consumer.Failure) bool { return f.Message == u.m }) {
			uses = append(uses, u.Use)
		}
	}
	return uses
}
