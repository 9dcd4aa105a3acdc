// Package inflight tracks running calls into user code, so that health reports can name
// the ones that hang.
package inflight

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Set holds calls that work on messages of type M. It is safe for concurrent use.
type Set[M any] struct {
	Timeout time.Duration // from the start of a call to its deadline
	Grace   time.Duration // from the deadline until the call is overdue

	mu    sync.Mutex
	calls map[*Call[M]]struct{}
}

// Call is one call. The caller allocates it and sets the exported fields before Begin.
type Call[M any] struct {
	Name    string
	Current atomic.Pointer[M] // may change while the call runs
	Batch   []*M              // all messages, if the current one is unknown

	started, deadline time.Time
	exited            bool
}

// Info describes a call at one moment.
type Info[M any] struct {
	Name              string
	Message           *M
	Started, Deadline time.Time
}

func (c *Call[M]) info() Info[M] {
	return Info[M]{c.Name, c.Current.Load(), c.started, c.deadline}
}

// Begin adds c to the set.
func (s *Set[M]) Begin(c *Call[M], deadline time.Time) {
	s.add(c, deadline.Add(-s.Timeout), deadline)
}

func (s *Set[M]) add(c *Call[M], started, deadline time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls == nil {
		s.calls = map[*Call[M]]struct{}{}
	}
	c.started = started
	c.deadline = deadline
	s.calls[c] = struct{}{}
}

// End removes c if it returned. A call that ended by runtime.Goexit stays in the set, but
// never becomes overdue.
func (s *Set[M]) End(c *Call[M], returned bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.exited = !returned
	if returned {
		delete(s.calls, c)
	}
}

// Track adds a call that starts now with a copy of m, and returns a function that removes it.
func (s *Set[M]) Track(name string, m M) (end func()) {
	return s.TrackUntil(name, m, time.Now().Add(s.Timeout))
}

// TrackUntil is like Track for a call whose deadline does not follow from Timeout.
func (s *Set[M]) TrackUntil(name string, m M, deadline time.Time) (end func()) {
	c := &Call[M]{Name: name}
	c.Current.Store(&m)
	s.add(c, time.Now(), deadline)
	return func() { s.End(c, true) }
}

// Contains reports whether any call has a message that matches.
func (s *Set[M]) Contains(match func(*M) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.calls {
		if match(c.Current.Load()) || slices.ContainsFunc(c.Batch, match) {
			return true
		}
	}
	return false
}

// Messages returns the number of messages that the calls are working on.
func (s *Set[M]) Messages() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.calls {
		n += max(len(c.Batch), 1)
	}
	return n
}

// Oldest returns the call that started first, or false if the set is empty.
func (s *Set[M]) Oldest() (oldest Info[M], ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.calls {
		if !ok || c.started.Before(oldest.Started) {
			oldest = c.info()
			ok = true
		}
	}
	return oldest, ok
}

// Overdue returns up to limit overdue calls, oldest first.
func (s *Set[M]) Overdue(limit int) []Info[M] {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Info[M]
	for c := range s.calls {
		if !c.exited && time.Since(c.deadline) >= s.Grace {
			all = append(all, c.info())
		}
	}
	slices.SortFunc(all, func(a, b Info[M]) int { return a.Deadline.Compare(b.Deadline) })
	return all[:min(limit, len(all))]
}

// Abandon makes all running calls overdue. It is for a shutdown that has canceled them
// before their deadlines and then waited for Grace.
func (s *Set[M]) Abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	canceled := time.Now().Add(-s.Grace)
	for c := range s.calls {
		if canceled.Before(c.deadline) {
			c.deadline = canceled
		}
	}
}
