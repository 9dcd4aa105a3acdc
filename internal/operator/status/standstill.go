package status

import (
	"fmt"
	"time"
)

// This file has the rule for "work arrives, and nothing succeeds". The failure ratio misses that once all keys are
// blocked, or while messages wait for a dependency. The rule reads the work from failed_messages, so it
// survives a worker's restart.

// standstill describes the messages that were stored since the last success because they have failed or wait
// for a dependency, or because an earlier one with their key does. It is a sample: see standstillSQL.
type standstill struct {
	messages    int
	waiting     int // for a dependency
	blocked     int // behind an earlier one with their key
	keys        map[string]bool
	first, last time.Time
	lastWait    time.Time // when the latest was stored whose own attempt has met an outage
}

func (s *standstill) add(stored time.Time, key string, awaitsDependency bool) {
	if s.keys == nil {
		s.keys = map[string]bool{}
	}
	s.messages++
	if awaitsDependency {
		s.waiting++
	}
	s.keys[key] = true
	s.first = earliest(s.first, stored)
	s.last = latest(s.last, stored)
}

// isOutage reports whether the messages of s are too far apart to be one unlucky moment, or too many and too
// different to be one unlucky key. A few blocked messages prove nothing: in a quiet service, they may be the rest
// of a poison message's order.
//
// One message is enough if it has waited for a dependency while nothing succeeded. Its worker was blocked until
// it stored that message, and will be blocked again by the next, so the finding would otherwise come and go.
// That does not hold for a blocked message, which is stored at once, also while only its key needs the dependency.
func (j *subscriberJudge) isOutage(s standstill) bool {
	from, _ := j.withoutSuccess()
	several := s.messages-s.blocked >= minStandstill || s.messages >= minFailures
	lasts := several && s.last.Sub(s.first) >= minStandstillSpan
	pilesUp := s.messages >= minFailures && len(s.keys) >= minStandstill && j.now.Sub(s.first) >= grace
	hasWaited := s.awaitsDependency() && s.lastWait.Sub(from) >= grace
	return lasts || pilesUp || hasWaited
}

func (s standstill) awaitsDependency() bool { return 2*s.waiting > s.messages }

// withoutSuccess returns the period in which the heartbeats show that no handler has succeeded.
func (s *Subscriber) withoutSuccess() (from, until time.Time) {
	var started time.Time
	for i, w := range s.Workers {
		started = earliest(started, w.StartedAt)
		if i < max(s.Running, 1) {
			until = earliest(until, w.SeenAt)
		}
	}
	return latest(started, s.LastSuccess.Add(successMargin)), until
}

// reportedStandstill is the standstill that the heartbeats show. It includes dead letters, which leave no row.
// It is empty once no failure is recent, because an operator may have discarded the messages.
func (s *Subscriber) reportedStandstill() (reported standstill) {
	if s.RecentFailed == 0 {
		return reported
	}
	from, _ := s.withoutSuccess()
	for _, w := range s.alive() {
		for i, age := range w.FailedSeconds {
			if failed := w.SeenAt.Add(-seconds(age)); failed.After(from) {
				reported.add(failed, fmt.Sprint(w.ID, i), false)
			}
		}
	}
	return reported
}

// onlyOneReceiverFails reports whether all events that have failed recently, or since the last success, are for
// one webhook receiver. That is usually for a customer to repair, and at night it may be the only traffic.
func (j *subscriberJudge) onlyOneReceiverFails() bool {
	from, _ := j.withoutSuccess()
	from = earliest(from, j.now.Add(-minStandstillSpan))
	receivers := map[string]bool{}
	for _, w := range j.Workers {
		for _, target := range w.FailedTargets {
			if w.SeenAt.Add(-seconds(target.Seconds)).After(from) {
				receivers[target.Receiver] = true
			}
		}
	}
	return len(receivers) == 1 && !receivers[""]
}

// nothingSucceeds reports a standstill, unless an earlier rule has found its cause.
func (j *subscriberJudge) nothingSucceeds() {
	s := j.standstill
	if !j.isOutage(s) {
		s = j.reportedStandstill()
	}
	if !j.isOutage(s) || j.Paused() || j.status.hasCause(j.Subscriber, Critical) || j.onlyOneReceiverFails() {
		return
	}
	j.standsStill = true
	from, _ := j.withoutSuccess()
	text := fmt.Sprintf("no %s has succeeded for at least %s: they ", j.words.item, j.status.Age(from))
	if s.awaitsDependency() {
		j.add(Critical, WorkerBlocked, text+"wait for a dependency", dependencyAdvice)
		return
	}
	j.add(Critical, FailureRatio, text+"fail, or are blocked by one that has failed"+j.mainError(), j.failureAdvice())
}
