package sandbox

import (
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Pause holds a handler at one point while the test does something else. It is safe for concurrent use.
type Pause struct {
	once             sync.Once
	reached, resumed chan struct{}
}

// NewPause returns a Pause that has not been reached.
func NewPause() *Pause {
	return &Pause{reached: make(chan struct{}), resumed: make(chan struct{})}
}

// Hold blocks until Resume is called or canceled is closed. After that, it does nothing.
func (p *Pause) Hold(canceled <-chan struct{}) {
	p.once.Do(func() {
		close(p.reached)
		select {
		case <-p.resumed:
		case <-canceled:
		}
	})
}

// Await reports whether Hold is called before finished is closed. A handler can finish without that,
// because it need not send the same statements each time.
func (p *Pause) Await(finished <-chan struct{}) bool {
	select {
	case <-p.reached:
		return true
	case <-finished:
		return false
	}
}

// Resume ends the pause. Call it once.
func (p *Pause) Resume() { close(p.resumed) }

// PollInterval is the delay between queries that wait for another session.
const PollInterval = 2 * time.Millisecond

const blockedSQL = `select count(*) from pg_stat_activity where application_name = $1 and cardinality(pg_blocking_pids(pid)) > 0`

// AwaitBlocked reports whether n sessions of the run wait for a lock, before the timeout and before finished is closed.
func (r *Run) AwaitBlocked(n int, timeout time.Duration, finished <-chan struct{}) bool {
	for end := time.Now().Add(timeout); time.Now().Before(end) && !syncutil.ClosedWithin(finished, PollInterval); {
		var blocked int
		if err := r.DB.Admin.QueryRow(r.Ctx, blockedSQL, r.Schema).Scan(&blocked); err != nil || blocked >= n {
			return err == nil
		}
	}
	return false
}

// InBackground calls f in a goroutine, and returns a channel that is closed when it has returned.
func InBackground(f func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return done
}
