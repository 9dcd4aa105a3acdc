package sandbox

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/sandbox/goroutines"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Invocation records the statements of one call of a handler. It is safe for concurrent use.
type Invocation struct {
	Goroutine string        // ID of the goroutine that runs the handler
	Conn      *pgx.Conn     // of its transaction; the kit sets it before the first statement; see SetConn
	Returned  chan struct{} // the kit closes it when the handler returns

	delays     atomic.Bool
	mu         sync.Mutex
	statements []Statement
}

// Statement is a statement of a handler or of one of its goroutines.
type Statement struct {
	SQL     string
	InTx    bool            // it was sent through the handler's transaction
	Late    bool            // it was sent after the handler had returned
	Spawned bool            // it was not sent by the handler's own goroutine
	At      goroutines.Site // where its goroutine was started
}

// NewInvocation begins an invocation on the calling goroutine. With delayGoroutines, the statements of other
// goroutines wait until the handler returns, to expose a goroutine that it does not await.
func NewInvocation(delayGoroutines bool) *Invocation {
	inv := &Invocation{Returned: make(chan struct{})}
	inv.Goroutine, _, _ = goroutines.Current()
	inv.delays.Store(delayGoroutines)
	return inv
}

const (
	// returnTimeout is how long a statement from another goroutine waits for a busy handler, which
	// may depend on that goroutine through the database.
	returnTimeout = 2 * time.Second
	// blockedInterval is how often that statement checks whether the handler is blocked.
	blockedInterval = 100 * time.Millisecond
)

// awaitReturn waits for the handler to return. It returns false if the handler seems to wait for the
// calling goroutine. Time alone does not show that, because a statement of the handler may be slow.
func (inv *Invocation) awaitReturn() bool {
	deadline := time.Now().Add(returnTimeout)
	for !syncutil.ClosedWithin(inv.Returned, blockedInterval) {
		if goroutines.Blocked(inv.Goroutine) || time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// SetConn sets Conn while the handler may be running, because its transaction has been resumed on conn.
func (inv *Invocation) SetConn(conn *pgx.Conn) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.Conn = conn
}

func (inv *Invocation) usesConn(conn *pgx.Conn) bool {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	return conn == inv.Conn
}

// Record stores and returns a statement that the calling goroutine is about to send.
func (inv *Invocation) Record(conn *pgx.Conn, sql string) Statement {
	id, at, _ := goroutines.Current()
	s := Statement{SQL: sql, InTx: inv.usesConn(conn), Spawned: id != inv.Goroutine, At: at}
	if s.Spawned && inv.delays.Load() && !inv.awaitReturn() {
		inv.delays.Store(false)
	}
	s.Late = syncutil.Closed(inv.Returned)
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.statements = append(inv.statements, s)
	return s
}

// Statements returns the statements so far that match, in order.
func (inv *Invocation) Statements(match func(Statement) bool) []Statement {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(inv.statements), func(s Statement) bool { return !match(s) })
}

// SQL returns the text of the statements so far that match, in order.
func (inv *Invocation) SQL(match func(Statement) bool) (sql []string) {
	for _, s := range inv.Statements(match) {
		sql = append(sql, s.SQL)
	}
	return sql
}
