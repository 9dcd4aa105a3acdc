package dispatch

import (
	"sync"
	"time"
)

const (
	// An event causes its own failure once it has failed maxStrikes times, for at least
	// minSuspicion, with other events confirmed before each time.
	maxStrikes   = 3
	minSuspicion = 2 * time.Second
	// maxBackPressureStrikes is higher, because a queue that drains slowly also rejects one event and
	// accepts the next. Even then, fewer than 1 in 4,000 events get that many strikes by chance.
	maxBackPressureStrikes = 12
	// maxSuspects limits memory. Forgetting a suspect only delays the verdict.
	maxSuspects = 1 << 16
)

// suspects bounds the failures that cost no attempt, such as an outage, a panic of the publisher, or
// back pressure. If one persists for an event while others are confirmed, that event is its cause.
// The zero value is empty. It is safe for concurrent use.
type suspects struct {
	mu        sync.Mutex
	byEvent   map[eventName]suspect
	successes int64 // calls that have confirmed an event
}

// eventName identifies an event in both outbox and failed_messages.
type eventName struct{ topic, id string }

type suspect struct {
	since     time.Time
	strikes   int   // failures that followed the success of another event
	successes int64 // suspects.successes at the last failure

	backPressureStrikes int // rejected probes after which the target accepted another event
}

// isolate marks the entries that have a strike. They get a call of their own, so that the events that
// only shared a call with the cause can succeed.
func (s *suspects) isolate(entries []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byEvent) == 0 {
		return
	}
	for _, e := range entries {
		e.alone = s.byEvent[e.name()].strikes > 0
	}
}

// blame records an uncounted failure of e, and reports whether it must count as an attempt.
func (s *suspects) blame(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.makeRoom()
	name := e.name()
	record := s.byEvent[name]
	known := !record.since.IsZero()
	othersSucceeded := known && s.successes > record.successes
	if !known {
		record.since = time.Now()
	}
	if othersSucceeded {
		record.strikes++
	}
	record.successes = s.successes
	s.byEvent[name] = record
	return e.alone && othersSucceeded && record.strikes >= maxStrikes && time.Since(record.since) >= minSuspicion
}

// strikeForBackPressure records that a target rejected the named event as a probe, and accepted
// another event as the next probe. The zero name is ignored.
func (s *suspects) strikeForBackPressure(name eventName) {
	if name == (eventName{}) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.makeRoom()
	record := s.byEvent[name]
	record.backPressureStrikes++
	s.byEvent[name] = record
}

// blameForBackPressure reports whether back pressure for e must count as an attempt. Each further
// attempt needs a new strike, so that a target that has become full charges none.
func (s *suspects) blameForBackPressure(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	record := s.byEvent[e.name()]
	if record.backPressureStrikes < maxBackPressureStrikes {
		return false
	}
	record.backPressureStrikes = maxBackPressureStrikes - 1
	s.byEvent[e.name()] = record
	return true
}

// makeRoom lets the caller, who holds s.mu, add a suspect.
func (s *suspects) makeRoom() {
	if s.byEvent == nil || len(s.byEvent) >= maxSuspects {
		s.byEvent = map[eventName]suspect{}
	}
}

// acquit forgets the confirmed events of a call, and counts them as evidence against the others.
func (s *suspects) acquit(entries []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	anyConfirmed := false
	for _, e := range entries {
		if e.state == confirmed {
			anyConfirmed = true
			delete(s.byEvent, e.name())
		}
	}
	if anyConfirmed {
		s.successes++
	}
}
