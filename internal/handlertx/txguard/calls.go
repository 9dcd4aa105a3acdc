package txguard

import (
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/util/invariants"
)

// calls tracks the calls that use a guarded connection. Their number reveals a goroutine that has outlived
// its handler, and their errors explain a failure that the handler has ignored. guard.mu protects it.
type calls struct {
	active   int
	idle     chan struct{} // if not nil, closed when active drops to zero
	lastErr  error         // of the latest call that failed, unless that only followed from an earlier error
	connLost bool          // lastErr is the error that closed the connection
}

// finish records the end of an active call on pg.
func (c *calls) finish(pg *pgconn.PgConn, err error) {
	invariants.Check(c.active > 0, "a call leaves the guard once, after it has entered")
	if err != nil && !c.followsFromLast(err) {
		c.lastErr = err
	}
	c.active--
	if c.active > 0 {
		return
	}
	c.connLost = c.lastErr != nil && pg.IsClosed()
	if c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
}

// followsFromLast reports whether err is only a consequence of lastErr, which has closed the connection
// or aborted the transaction.
func (c *calls) followsFromLast(err error) bool {
	if c.lastErr == nil {
		return false
	}
	return c.connLost || pgerr.Is(err, pgerr.InFailedTransaction)
}

// whenIdle returns a channel that is closed when the active calls have ended, or nil if there are none.
func (c *calls) whenIdle() <-chan struct{} {
	if c.active == 0 {
		return nil
	}
	if c.idle == nil {
		c.idle = make(chan struct{})
	}
	return c.idle
}

// txState is the state of a connection's transaction, as of the server's latest response.
type txState uint8

const (
	txOpen       txState = iota
	txFailed             // a statement has failed, and the server accepts only a rollback
	txNone               // no transaction is open, so that each statement would commit by itself
	txConnClosed         // the connection is closed
)

// stateOf must not be called while another goroutine uses pg.
func stateOf(pg *pgconn.PgConn) txState {
	switch {
	case pg.IsClosed():
		return txConnClosed
	case pg.TxStatus() == 'I':
		return txNone
	case pg.TxStatus() == 'E':
		return txFailed
	}
	return txOpen
}
