package txguard

import (
	"cmp"
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// recordConflict keeps a savepoint from hiding a conflict that the library has caused. Batches lock each other and hardly
// wait, so a handler must not decide anything by an error that its message would not get alone. A single message gets
// the inbox's lock timeout, where its code would otherwise have waited. NOWAIT does not count, and neither does a
// timeout that the handler has chosen. The caller holds g.mu.
func (g *guard) recordConflict(err error) {
	if err == nil || g.conflict != nil || !pgerr.IsContention(err) || pgerr.IsNoWait(err) {
		return
	}
	// err is not wrapped, because a handler may repeat a step for as long as it returns that SQLSTATE.
	switch {
	case g.batched:
		g.conflict = blamed(g.tenure.message, fmt.Errorf("%w: in a batch: %s", consumer.ErrContention, err.Error()))
	case g.inboxTimeout.Load() && pgerr.Is(err, pgerr.LockNotAvailable):
		g.conflict = fmt.Errorf("%w: the handler has continued after inbox.Config.LockTimeout; "+
			"if it expects that error, let it run `set local lock_timeout` first: %s", consumer.ErrContention, err.Error())
	}
}

// failAfterConflict prevents the commit after recordConflict. It is called only at the end and before a step, because
// a handler may repeat its savepoint until that succeeds. The caller holds g.mu.
func (g *guard) failAfterConflict() {
	g.rollbackOnly = cmp.Or(g.rollbackOnly, g.conflict)
}

// lastConflict returns the value of Result.Conflict.
func (g *guard) lastConflict() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.calls.lastErr; pgerr.IsContention(err) && !pgerr.IsNoWait(err) {
		return fmt.Errorf("%w: %w", consumer.ErrContention, err)
	}
	return nil
}

// Conflict lets the runner stop a batch that cannot commit.
func (t *handlerTx) Conflict() error {
	g := t.scope.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.conflict
}
