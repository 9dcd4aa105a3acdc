package store

import (
	"sync"
	"time"
)

// aheadWindow limits the attempts that follow a success and run at once in this process. The zero value permits minWindow.
// It is safe for concurrent use.
type aheadWindow struct {
	mu          sync.Mutex
	running     int
	extra       int           // the places beyond minWindow
	fastest     time.Duration // of the recent successes
	succeededAt time.Time
}

// enter takes a place, and reports whether one was free.
func (w *aheadWindow) enter() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.succeededAt) > aheadLifetime { // another outage may have ended
		w.extra = 0
	}
	if w.running >= minWindow+w.extra {
		return false
	}
	w.running++
	return true
}

func (w *aheadWindow) leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
}

// recordSuccess adds a place, unless the early attempt was slow. A window that is half empty has not been tested, and does not grow.
func (w *aheadWindow) recordSuccess(took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.succeededAt) > aheadLifetime {
		w.fastest = took
	}
	w.succeededAt = time.Now()
	w.fastest = min(w.fastest, took)
	if minWindow+w.extra < 2*w.running {
		w.extra = min(w.extra+1, maxAhead-minWindow)
	}
	w.shrinkIfSlow(took)
}

// recordFailure counts a timeout as a slow call. A provider may serve some calls quickly, and let all further ones hang.
func (w *aheadWindow) recordFailure(took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.shrinkIfSlow(took)
}

// shrinkIfSlow requires w.mu.
func (w *aheadWindow) shrinkIfSlow(took time.Duration) {
	if took > w.fastest+windowSlack {
		w.extra = 0
	}
}

// recordAttempt tells the window about an attempt at b. Only an early one counts, because others do not test its size.
func (s *retrySession) recordAttempt(b *retryBatch, took time.Duration, err error) {
	switch {
	case b.ahead == notAhead:
	case err == nil:
		s.plan.window.recordSuccess(took)
	default:
		s.plan.window.recordFailure(took)
	}
}

// accepts reports whether the session may take c. A row that follows a success needs a place in the window, which the session
// keeps until Close.
func (s *retrySession) accepts(c *chain) bool {
	if c.rows[0].ahead != afterSuccess || s.inWindow {
		return c.isAccepted(s.limits.Accepts)
	}
	if !s.plan.window.enter() {
		return false
	}
	s.inWindow = c.isAccepted(s.limits.Accepts)
	if !s.inWindow {
		s.plan.window.leave()
	}
	return s.inWindow
}
