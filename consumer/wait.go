package consumer

import (
	"slices"

	"github.com/ackafter/ackafter/consumer/internal/breaker"
	"github.com/ackafter/ackafter/internal/brokerlink"
)

// wait tells the source why the runner's messages are not being settled. It returns nil if they
// are, or if they only wait for their own retries.
func (m *monitor) wait() *brokerlink.Wait {
	pause := m.pauses.state.Load()
	if pause.coversAll() {
		return &brokerlink.Wait{Reason: pause.reason, Over: func() bool { return !m.pauses.state.Load().coversAll() }}
	}
	if !m.streams.holdsMessages() {
		return nil
	}
	streams := m.streams.list()
	starved := slices.ContainsFunc(streams, func(s *streamState) bool { return s.queue.Starved() })
	if w := m.outageWait(); w != nil {
		w.Starved = starved
		w.Partial = m.tracker.Streak() > 0 && m.storesRedeliveries()
		return w
	}
	if starved {
		return &brokerlink.Wait{Reason: "all messages fail with an error that may be an outage", Starved: true, Partial: m.storesRedeliveries()}
	}
	if _, reason := m.missingIDs.state(); reason != nil {
		return &brokerlink.Wait{Reason: reason.Error(), Partial: true, Over: m.missingIDs.sawID.Load}
	}
	if pause != nil && slices.ContainsFunc(streams, func(s *streamState) bool { return s.queue.Suspended() > 0 }) {
		return &brokerlink.Wait{Reason: "messages of a paused topic are waiting", Partial: true, Over: func() bool { return m.pauses.resumedAny(pause.topics) }}
	}
	if slices.ContainsFunc(streams, func(s *streamState) bool { return len(s.unstored.list()) > 0 }) {
		return &brokerlink.Wait{Reason: "a message can be neither processed nor set aside", Partial: true}
	}
	return nil
}

// storesRedeliveries reports whether a message that waits for a dependency would be stored if it were delivered
// again. The source should then continue, because too few have failed to assume that all need that dependency.
func (m *monitor) storesRedeliveries() bool {
	return m.pollsRetries && m.tracker.Streak() < totalOutageStreak
}

func (m *monitor) outageWait() *brokerlink.Wait {
	for _, circuit := range []*breaker.Breaker{m.dbBreaker, m.deadLetterBreaker} {
		if _, reason := circuit.State(); reason != nil {
			return &brokerlink.Wait{Reason: reason.Error()}
		}
		if circuit.Failing() { // a probe has let the workers continue, but none has succeeded yet
			return &brokerlink.Wait{Reason: "no attempt has succeeded since an outage"}
		}
	}
	if _, reason := m.tracker.State(); reason != nil {
		return &brokerlink.Wait{Reason: reason.Error()}
	}
	return nil
}

// resumedAny reports whether one of topics is no longer paused.
func (s *pauseSwitch) resumedAny(topics []string) bool {
	paused := s.topics()
	return slices.ContainsFunc(topics, func(topic string) bool { return !slices.Contains(paused, topic) })
}
