package consumertest

import (
	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/sandbox"
)

// invocation is one call of the handler.
type invocation struct {
	*sandbox.Invocation
	tx       pgx.Tx
	ids      []string // of its messages
	indexes  []int    // of its messages in the source
	attempt  int      // the highest invocation count among its messages, from 1
	panicked string   // the stack, if it panicked
}

func isInTx(s sandbox.Statement) bool { return s.InTx && !s.Late }

func isOutsideTx(s sandbox.Statement) bool { return !s.InTx && !s.Late }

// isLate excludes the statements of hooks, which run on the handler's goroutine.
func isLate(s sandbox.Statement) bool { return s.Late && s.Spawned }

// statements returns the statements that the handler has sent through tx.
func (inv *invocation) statements() []string { return inv.SQL(isInTx) }

// aborted reports whether the transaction is in the failed state. Call it after the handler has returned.
func (inv *invocation) aborted() bool {
	if inv.isRelinquished() {
		return false
	}
	pg := inv.Conn.PgConn()
	return !pg.IsClosed() && pg.TxStatus() == 'E'
}

// isRelinquished reports whether the transaction has no connection, as after the call of a step with ConcurrentCalls.
func (inv *invocation) isRelinquished() bool { return txguard.ConnOf(inv.tx) == nil }
