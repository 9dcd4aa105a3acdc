package groupcommit

import (
	"slices"
	"sort"
	"time"
)

const (
	// A group has at most this many items and bytes. A larger item is a group of its own.
	maxGroupSize  = 128
	maxGroupBytes = 1 << 20

	// retryDelay is the time between attempts that keep failing. On a read-only server, each opens connections.
	retryDelay = 250 * time.Millisecond
	// stallTimeout is the time after which an attempt counts as stalled.
	stallTimeout = time.Second
	// serialPeriod limits how long order takes precedence over throughput.
	serialPeriod = 2 * time.Second
)

// mode says when a group may start.
type mode int

const (
	// parallel is the usual mode. A group starts whenever a writer is free.
	parallel mode = iota
	// paused follows each attempt that finds an outage. No group starts for retryDelay.
	paused
	// serial follows a pause or a stall, for serialPeriod or until nothing waits. A group starts when the previous one
	// has ended or stalled. That keeps the order of arrival, and does not flood a recovering server with connections.
	serial
)

// schedule decides which entries are written together, and when. Until it has a result or its deadline has passed,
// an entry is in exactly one of waiting, running and delayed.
type schedule[T any] struct {
	writers int
	target  time.Duration // for one attempt; short, so that a group's oldest entry does not time out in it

	waiting []*entry[T] // sorted by deadline
	running []*group[T] // sorted by began
	delayed []*entry[T] // suspects that have failed again, sorted by retryAt

	mode      mode
	modeEnds  time.Time // unless the mode is parallel
	groupSize int       // how many entries fit into target, judging by the last attempt
	margin    time.Duration
}

func newSchedule[T any](writers int, timeout time.Duration) schedule[T] {
	return schedule[T]{writers: writers, target: timeout / 16, groupSize: 1}
}

// add lets e wait for a group. An entry that is retried regains its place.
func (s *schedule[T]) add(e *entry[T]) {
	s.waiting = slices.Insert(s.waiting, s.expiring(e.deadline), e)
}

// expiring returns the number of waiting entries whose deadline is not after t.
func (s *schedule[T]) expiring(t time.Time) int {
	return sort.Search(len(s.waiting), func(i int) bool { return s.waiting[i].deadline.After(t) })
}

// start returns the groups to write now. The caller must pass each to finish or release.
func (s *schedule[T]) start(now time.Time) []*group[T] {
	s.advance(now)
	var started []*group[T]
	for len(s.waiting) > 0 && s.hasCapacity() && !now.Before(s.nextStart()) {
		g := &group[T]{entries: s.take(now), began: now}
		s.running = append(s.running, g)
		started = append(started, g)
	}
	return started
}

// advance makes the changes that depend only on the time.
func (s *schedule[T]) advance(now time.Time) {
	for len(s.delayed) > 0 && !now.Before(s.delayed[0].retryAt) {
		s.add(s.delayed[0])
		s.delayed = slices.Delete(s.delayed, 0, 1)
	}
	s.waiting = slices.Delete(s.waiting, 0, s.expiring(now))
	if s.mode == paused && !now.Before(s.modeEnds) {
		s.enter(serial, s.modeEnds.Add(serialPeriod))
	}
	if s.mode == serial && !now.Before(s.modeEnds) {
		s.mode = parallel
	}
}

func (s *schedule[T]) enter(m mode, until time.Time) {
	s.mode = m
	s.modeEnds = until
}

// hasCapacity reports whether a writer is free and few suspects keep failing. If many do, the cause is probably the
// server, such as a full disk, and further attempts would only make suspects of the whole backlog.
func (s *schedule[T]) hasCapacity() bool {
	return len(s.running) < s.writers && len(s.delayed) <= s.writers
}

// nextStart returns the time before which the mode lets no group start.
func (s *schedule[T]) nextStart() time.Time {
	if s.mode == paused {
		return s.modeEnds
	}
	if s.mode == serial && len(s.running) > 0 {
		previous := s.running[len(s.running)-1]
		if !previous.leader().suspect { // the suspects of a large group would take too long one after another
			return previous.began.Add(stallTimeout)
		}
	}
	return time.Time{}
}

// delay returns the time after which start must be called again, even if nothing else happens. Zero means never.
func (s *schedule[T]) delay(now time.Time) time.Duration {
	switch {
	case len(s.delayed) > 0:
		return s.delayed[0].retryAt.Sub(now)
	case len(s.waiting) > 0 && now.Before(s.nextStart()):
		return s.nextStart().Sub(now)
	}
	return 0
}

// take removes the oldest entries that can share a group. It passes over those that are about to time out, if others
// fill the group. Otherwise, under overload, every attempt would start too late and be canceled.
func (s *schedule[T]) take(now time.Time) []*entry[T] {
	surplus := max(len(s.waiting)-s.groupSize, 0)
	from := min(s.expiring(now.Add(s.margin)), surplus)
	first := s.waiting[from]
	taken := []*entry[T]{first}
	size := first.size
	for _, e := range s.waiting[from+1:] {
		size += e.size
		if len(taken) == s.groupSize || size > maxGroupBytes || first.suspect || e.suspect {
			break
		}
		taken = append(taken, e)
	}
	s.waiting = slices.Delete(s.waiting, from, from+len(taken))
	return taken
}

// release frees the writer of g.
func (s *schedule[T]) release(g *group[T]) {
	s.running = slices.DeleteFunc(s.running, func(other *group[T]) bool { return other == g })
}

// finish records the outcome of g, and returns the entries whose result is err. The others are retried.
func (s *schedule[T]) finish(g *group[T], outcome Outcome, err error, now time.Time) (done []*entry[T]) {
	s.release(g)
	switch {
	case outcome == Final, outcome == Rejected && len(g.entries) == 1:
		s.adapt(g, now)
		return g.entries
	case outcome == Outage:
		s.pause(g, err, now)
	default:
		s.isolate(g, err, now)
	}
	s.margin = min(max(2*now.Sub(g.began), s.target), 4*s.target) //F
	s.groupSize = 1
	return nil
}

// adapt sets the size and the mode of the next groups, after the server has completed g.
func (s *schedule[T]) adapt(g *group[T], now time.Time) {
	took := now.Sub(g.began)
	stalled := took > stallTimeout && s.groupSize > 1 // a server that is always this slow needs every writer
	perEntry := max(took/time.Duration(len(g.entries)), 1)
	s.groupSize = int(min(s.target/perEntry+1, maxGroupSize))
	s.margin = min(max(2*took, s.target), 4*s.target)
	switch {
	case len(s.waiting) == 0:
		s.mode = parallel
	case stalled && len(s.waiting) > maxGroupSize:
		s.enter(serial, now.Add(serialPeriod))
	}
}

// pause retries g after an outage, which also explains the earlier failures of all suspects.
func (s *schedule[T]) pause(g *group[T], cause error, now time.Time) {
	for _, e := range g.entries {
		s.add(e)
	}
	for _, e := range s.waiting {
		e.cause = cause
		e.suspect = false
	}
	s.enter(paused, now.Add(retryDelay))
}

// isolate retries each entry of g alone, so that one cannot fail the others again.
func (s *schedule[T]) isolate(g *group[T], cause error, now time.Time) {
	for _, e := range g.entries {
		if e.cause == nil || now.Before(e.deadline) { // otherwise the new cause may be only the timeout
			e.cause = cause
		}
		if e.suspect {
			e.retryAt = now.Add(retryDelay)
			s.delayed = append(s.delayed, e)
		} else {
			e.suspect = true
			s.add(e)
		}
	}
}
