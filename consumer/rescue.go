package consumer

import (
	"errors"

	"github.com/ackafter/ackafter/internal/util/unwrap"
)

// A queue with a delivery limit deletes a message that it has delivered too often, and each restart uses a delivery of
// every prefetched message. The runner therefore rescues a message that is near that limit: it stores the message in
// failed_messages without an attempt, and the retry pollers run it from there. That is much faster than most handlers,
// because such messages share a batch that has no handler. The prechecks still apply, so a late message stays late.

var errNearLimit = errors.New("the broker would soon delete the message for too many deliveries, so it runs from the database")

// nearLimit asks the source whether its broker may soon delete m.
func (s *streamState) nearLimit(m *Message) bool {
	if near := s.brokerQueue.NearLimit; near != nil {
		return near(m.Raw)
	}
	watcher, ok := unwrap.Find[limitWatcher](s.source)
	return ok && watcher.NearLimit(m)
}

// rescue marks t, which is near the delivery limit, unless it cannot be stored or is set aside anyway.
func (f *fetcher) rescue(s *streamState, t *task) {
	if t.aside != nil || !f.policy.retriesLater() {
		return
	}
	t.nearLimit = true
	// No handler runs, so t needs no crash marker, and need not run alone after a crash. This only makes its
	// acknowledgement clear the markers of earlier runners.
	s.markers.add(t)
}

// rescueOf returns the diversion of a message that is near the delivery limit. The inbox makes the first message of
// a key due if it is stored as behind and has no predecessor, so that reason keeps the order without a further check.
func (c *prechecks[Tx]) rescueOf(m *Message) diversion {
	if c.order != nil && len(m.Key) > 0 {
		return diversion{kind: setAsideAlone, reason: ReasonBehind, err: errNearLimit}
	}
	return diversion{kind: setAsideAlone, reason: ReasonWaiting, err: errNearLimit}
}

// isNearLimit reports whether m, a message of b, must be rescued.
func (b *batch) isNearLimit(m *Message) bool {
	if !m.Redelivered { // spares healthy messages the search
		return false
	}
	t := b.taskOf(m)
	return t != nil && t.nearLimit
}
