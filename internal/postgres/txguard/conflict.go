package txguard

import (
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// recordConflict keeps a savepoint from hiding a conflict in a batch. Batches lock each other and hardly wait, so a
// handler must not decide anything by an error that its message would not get alone. NOWAIT fails there too, and so
// does not count. The caller holds g.mu.
func (g *guard) recordConflict(err error) {
	if err == nil || !g.batched || g.conflict != nil {
		return
	}
	if pgerr.IsContention(err) && !pgerr.IsNoWait(err) {
		// err is not wrapped, because a handler may repeat a step for as long as it returns that SQLSTATE.
		g.conflict = blamed(g.turn.message, fmt.Errorf("%w: in a batch: %s", consumer.ErrContention, err.Error()))
	}
}

// failAfterConflict prevents the commit after recordConflict. It is called only at the end and before a step, because
// a handler may repeat its savepoint until that succeeds. The caller holds g.mu.
func (g *guard) failAfterConflict() {
	if g.rollbackOnly == nil {
		g.rollbackOnly = g.conflict
	}
}

// Conflict lets the runner stop a batch that cannot commit.
func (t *handlerTx) Conflict() error {
	g := t.scope.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.conflict
}
