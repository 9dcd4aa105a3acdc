// Package service holds what long-running components have in common: a state for health reports,
// and a shutdown that is bounded even if user code ignores its context.
package service

import (
	"slices"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Lifecycle is a state that only moves forward. It is safe for concurrent use. Reversible
// conditions such as "paused" are not states; the component derives them when asked.
type Lifecycle[S comparable] struct {
	mu     sync.Mutex
	states []S // the current state, followed by those that can still be entered
	since  time.Time
	reason string
}

// NewLifecycle returns a Lifecycle that passes through states in order, starting in the first.
func NewLifecycle[S comparable](states ...S) *Lifecycle[S] {
	return &Lifecycle[S]{states: states, since: time.Now()}
}

// Enter moves to state and records reason, which may be nil. If state is the current one, only the
// reason changes. If state has already been passed, Enter does nothing.
func (l *Lifecycle[S]) Enter(state S, reason error) {
	var text string
	if reason != nil {
		text = reason.Error()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch i := slices.Index(l.states, state); {
	case i == 0:
		l.reason = text
	case i > 0:
		l.states = l.states[i:]
		l.since = time.Now()
		l.reason = text
	}
}

// State returns the current state, when it was entered, and the text of its reason.
func (l *Lifecycle[S]) State() (state S, since time.Time, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.states[0], l.since, l.reason
}

// Drain waits up to drainTimeout for done to be closed. If it is not, Drain calls cancel and waits
// up to abandonTimeout more. It returns false if the work is still running; the caller must then
// abandon it and report an error.
func Drain(done <-chan struct{}, cancel func(), drainTimeout, abandonTimeout time.Duration) bool {
	if syncutil.ClosedWithin(done, drainTimeout) {
		return true
	}
	cancel()
	return syncutil.ClosedWithin(done, abandonTimeout)
}
