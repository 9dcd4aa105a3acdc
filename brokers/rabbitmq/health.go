package rabbitmq

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers/internal/brokerlog"
	"github.com/ackafter/ackafter/consumer"
)

// healthTracker holds the state behind Source.Health and logs each change once.
type healthTracker struct {
	queue, addr string
	log         *slog.Logger

	mu     sync.Mutex
	cause  error     // why the queue is not consumed; nil when it is
	since  time.Time // when consuming stopped
	series brokerlog.Series

	// undeliverable outlasts subscriptions, because each of them succeeds before that message ends it.
	undeliverable error
}

func newHealthTracker(c Config, nodes []node) *healthTracker {
	log := c.Logger.With("messaging.system", "rabbitmq", "messaging.destination.name", c.Queue)
	if len(nodes) == 1 {
		log = log.With("server.address", nodes[0].uri.Host, "server.port", nodes[0].uri.Port)
	}
	addresses := make([]string, len(nodes))
	for i, n := range nodes {
		addresses[i] = n.address()
	}
	return &healthTracker{queue: c.Queue, addr: strings.Join(addresses, ", "), cause: errNotRunning, log: log}
}

func (s *healthTracker) health() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause == nil {
		return s.undeliverable
	}
	if s.cause == errNotRunning {
		return s.cause
	}
	err := fmt.Errorf("%w (queue %q at %s is not consumed since %s)", s.cause, s.queue, s.addr, s.since.Format(time.RFC3339))
	if s.undeliverable != nil {
		return fmt.Errorf("%w; latest failure: %w", s.undeliverable, err)
	}
	return err
}

func (s *healthTracker) begin() { s.set(errConnecting) }
func (s *healthTracker) stop()  { s.set(errNotRunning) }

func (s *healthTracker) set(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cause = cause
	s.since = time.Now()
	s.series = brokerlog.Series{}
	s.undeliverable = nil
}

// recordUndeliverable records and logs that a message cannot be delivered.
func (s *healthTracker) recordUndeliverable(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.undeliverable = fmt.Errorf("%w (queue %q, since %s)", cause, s.queue, time.Now().Format(time.RFC3339))
	problem := "a message cannot be delivered" // alerts select this text
	if errors.Is(cause, errUndeliverable) {
		problem += ", or the network keeps failing"
	}
	s.log.Error(problem+"; receiving one at a time, so that the queue drops no others with it", "error", cause)
}

// recordDeliverable records and logs that the full prefetch applies again.
func (s *healthTracker) recordDeliverable() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.undeliverable = nil
	s.log.Info("no message blocks the queue; restoring the prefetch")
}

// recordSuccess records that the queue is being consumed.
func (s *healthTracker) recordSuccess() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.series.Begun() {
		s.log.Info("consuming the queue again", "after", time.Since(s.since).Round(time.Millisecond).String())
	}
	s.cause = nil
	s.series = brokerlog.Series{}
}

// recordStandby records and logs that the source is connected, and waits for its turn.
func (s *healthTracker) recordStandby() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cause = nil
	s.series = brokerlog.Series{}
	s.log.Info("standing by while another worker may have the queue, to keep the order of its keys; if order does not matter, set Unordered")
}

// recordBlocked records whether a standby waits for a consumer that no worker reports, and logs each change.
func (s *healthTracker) recordBlocked(blocked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch wasBlocked := errors.Is(s.cause, errBlocked); {
	case blocked && !wasBlocked:
		s.cause = outage(errBlocked, "%v", errBlocked)
		s.since = time.Now()
		s.log.Error("not consuming the queue until its other consumer is gone", "error", s.cause)
	case wasBlocked && !blocked:
		s.cause = nil
		s.log.Info("the queue's other consumer is gone, or a worker reports it")
	}
}

// recordWait records and logs that the source has decided not to subscribe for now.
func (s *healthTracker) recordWait(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cause = cause
	s.since = time.Now()
	s.series.Add(false)
	s.log.Warn("not consuming the queue until the runner can continue", "error", cause)
}

// recordFailure records why the queue is not being consumed.
func (s *healthTracker) recordFailure(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause == nil {
		s.since = time.Now()
	}
	s.cause = cause
	isNews := s.series.Add(!errors.Is(cause, consumer.ErrOutage))
	if isNews {
		s.log.Warn("not consuming the queue; reconnecting", "error", cause)
	}
}
