package franz

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/brokerlog"
)

// failureMemory is how long a failure is reported. franz-go retries sooner than that, but does not
// report when an idle partition recovers.
const failureMemory = 10 * time.Second

// health is the state behind Source.Health. It is safe for concurrent use.
type health struct {
	log      *slog.Logger
	patterns []string

	mu       sync.Mutex
	member   bool
	failure  error
	failedAt time.Time
	series   brokerlog.Series
}

func (h *health) setMember(member bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.member = member
	if member {
		h.failedAt = time.Time{}
	}
}

// record records a failure.
func (h *health) record(err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failure = explain(err)
	if time.Since(h.failedAt) > failureMemory {
		h.series = brokerlog.Series{}
	}
	isNews := h.series.Add(remedy(err) != "")
	if isNews {
		h.log.Warn("a Kafka request failed; retrying", "error", h.failure)
	}
	h.failedAt = time.Now()
}

// OnBrokerConnect implements kgo.HookBrokerConnect. An unreachable seed is harmless by itself.
func (h *health) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if seed := broker.NodeID < 0; !seed || errors.Is(h.err(), errJoining) {
		h.record(err)
	}
}

func (h *health) err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case time.Since(h.failedAt) <= failureMemory:
		return h.failure
	case !h.member && h.patterns != nil:
		return fmt.Errorf("%w, which requires a topic that matches %q and that the user may describe", errJoining, h.patterns)
	case !h.member:
		return errJoining
	}
	return nil
}
