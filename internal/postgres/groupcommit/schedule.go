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
	// stallTimeout is how long an attempt that does not end can keep the next one from starting.
	stallTimeout = time.Second
	// serialPeriod limits how long order takes precedence over throughput.
	serialPeriod = 2 * time.Second

	// An item's timeout divided by targetDivisor is the target duration of an attempt.
	targetDivisor = 16
	// An attempt that takes more than stallFactor times the target has stalled.
	stallFactor = 2
	// The next attempt is expected to need forecastFactor times as long as the last one. Because one attempt is a poor
	// forecast, the result is at least the target, and at most maxForecastFactor times the target.
	forecastFactor    = 2
	maxForecastFactor = 4
)

// mode says when a group may start.
type mode int

const (
	// parallel is the usual mode. A group starts whenever a writer is free.
	parallel mode = iota
	// paused follows each attempt that finds an outage. No group starts for retryDelay.
	paused
	// serial follows a pause or a stall, for serialPeriod. A group starts when the previous one has ended or stalled.
	// That keeps the order of arrival, and does not flood a recovering server with connections.
	serial
)

// schedule decides which entries are written together, and when. Until it has a result or its deadline has passed,
// an entry is in exactly one of waiting, running and delayed.
type schedule[T any] struct {
	writers int
	target  time.Duration // for one attempt; short, so that a group's oldest entry does not time out in it

	waiting []*entry[T] // sorted by deadline
	running []*group[T] // sorted by began
	delayed []*entry[T] // failing entries; the last one has the next turn

	nextTurn time.Time // no failing entry is retried before then

	mode     mode
	modeEnds time.Time // unless the mode is parallel

	lastTook  time.Duration // the duration of the last attempt
	groupSize int           // how many entries fit into target, judging by that attempt
}

func newSchedule[T any](writers int, timeout time.Duration) schedule[T] {
	return schedule[T]{writers: writers, target: timeout / targetDivisor, groupSize: 1}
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
	for len(s.waiting) > 0 && len(s.running) < s.writers && !now.Before(s.nextStart()) {
		g := &group[T]{entries: s.take(now), began: now}
		s.running = append(s.running, g)
		started = append(started, g)
	}
	return started
}

// advance makes the changes that depend only on the time.
func (s *schedule[T]) advance(now time.Time) {
	if !now.Before(s.nextTurn) {
		s.giveTurn(now)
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

// giveTurn lets one failing entry wait for a writer. It begins with the newest, because the oldest may have no time left.
func (s *schedule[T]) giveTurn(now time.Time) {
	s.delayed = slices.DeleteFunc(s.delayed, func(e *entry[T]) bool { return !now.Before(e.deadline) })
	if n := len(s.delayed); n > 0 {
		s.add(s.delayed[n-1])
		s.delayed = slices.Delete(s.delayed, n-1, n)
		s.nextTurn = now.Add(stallTimeout)
	}
}

// nextStart returns the time before which the mode lets no group start.
func (s *schedule[T]) nextStart() time.Time {
	if s.mode == paused {
		return s.modeEnds
	}
	if s.mode == serial && len(s.running) > 0 {
		previous := s.running[len(s.running)-1]
		if previous.leader().standing == trusted { // the suspects of a large group would take too long one after another
			return previous.began.Add(stallTimeout)
		}
	}
	return time.Time{}
}

// delay returns the time after which start must be called again, even if nothing else happens. Zero means never.
func (s *schedule[T]) delay(now time.Time) time.Duration {
	var delay time.Duration
	if len(s.waiting) > 0 && now.Before(s.nextStart()) {
		delay = s.nextStart().Sub(now)
	}
	if len(s.delayed) > 0 && (delay == 0 || s.nextTurn.Before(s.nextStart())) {
		delay = s.nextTurn.Sub(now)
	}
	return delay
}

// take removes the oldest entries that can share a group. It passes over those that are about to time out, if others
// fill the group. Otherwise, under overload, every attempt would start too late and be canceled.
func (s *schedule[T]) take(now time.Time) []*entry[T] {
	needed := min(max(forecastFactor*s.lastTook, s.target), maxForecastFactor*s.target)
	surplus := max(len(s.waiting)-s.groupSize, 0)
	from := min(s.expiring(now.Add(needed)), surplus)
	first := s.waiting[from]
	taken := []*entry[T]{first}
	size := first.size
	for _, e := range s.waiting[from+1:] {
		size += e.size
		if len(taken) == s.groupSize || size > maxGroupBytes || first.standing != trusted || e.standing != trusted {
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
	s.lastTook = now.Sub(g.began)
	switch {
	case outcome == Final, outcome == Rejected && len(g.entries) == 1:
		if g.leader().standing == failing {
			s.trustAll() // the cause was probably the server, such as a full disk
		}
		s.adapt(len(g.entries), now)
		return g.entries
	case outcome == Outage:
		s.pause(g, err, now)
	default:
		s.isolate(g, err, now)
	}
	s.groupSize = 1 // the next connection may hang, and its whole group would time out
	return nil
}

// adapt sets the mode and the size of the next groups, after the server has completed one of the given size.
func (s *schedule[T]) adapt(size int, now time.Time) {
	stalled := s.lastTook > stallFactor*s.target && s.groupSize > 1 // a server that is always this slow needs every writer
	if stalled && len(s.waiting) > 0 {
		s.enter(serial, now.Add(serialPeriod))
	}
	perEntry := max(s.lastTook/time.Duration(size), 1)
	s.groupSize = int(min(s.target/perEntry+1, maxGroupSize))
}

// pause retries g after an outage, which also explains the earlier failures of all suspects.
func (s *schedule[T]) pause(g *group[T], cause error, now time.Time) {
	for _, e := range g.entries {
		s.add(e)
	}
	s.trustAll()
	for _, e := range s.waiting {
		e.cause = cause
	}
	s.enter(paused, now.Add(retryDelay))
}

// trustAll lets all entries share groups again.
func (s *schedule[T]) trustAll() {
	for _, e := range s.delayed {
		s.add(e)
	}
	s.delayed = nil
	s.nextTurn = time.Time{}
	for _, e := range s.waiting {
		e.standing = trusted
	}
}

// isolate retries each entry of g alone, so that one cannot fail the others again.
func (s *schedule[T]) isolate(g *group[T], cause error, now time.Time) {
	for _, e := range g.entries {
		if e.cause == nil || now.Before(e.deadline) { // otherwise the new cause may be only the timeout
			e.cause = cause
		}
		switch e.standing {
		case trusted:
			e.standing = suspect
			s.add(e)
		case suspect:
			e.standing = failing
			s.delayed = append(s.delayed, e)
		case failing:
			s.delayed = slices.Insert(s.delayed, 0, e)
			s.nextTurn = now.Add(retryDelay)
		}
	}
}
