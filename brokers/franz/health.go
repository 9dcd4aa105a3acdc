package franz

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/internal/brokerlog"
)

// failureMemory is how long a failure is reported. franz-go retries sooner than that, but does not
// report when an idle partition recovers.
const failureMemory = 10 * time.Second

// health is the state behind Source.Health. It is safe for concurrent use.
type health struct {
	log      *slog.Logger
	patterns []string
	member   atomic.Bool
	problem  brokerlog.Problem

	mu            sync.Mutex
	failedFetches map[int32]int // in a row, by broker
}

func newHealth(s *settings) *health {
	return &health{log: s.Logger, patterns: s.patterns, problem: brokerlog.Problem{Keep: failureMemory}, failedFetches: map[int32]int{}}
}

// record records a failure.
func (h *health) record(err error) {
	if err == nil || errors.Is(err, context.Canceled) {
		return
	}
	failure := explain(err)
	isNews := h.problem.Record(failure, remedy(err) != "")
	if isNews {
		h.log.Warn("a Kafka request failed; retrying", "error", failure)
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect. An unreachable seed is harmless by itself.
func (h *health) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if seed := broker.NodeID < 0; !seed || errors.Is(h.err(), errJoining) {
		h.record(err)
	}
}

// maxFailedFetches is how many fetches in a row may fail, as when a broker has closed an idle connection.
const maxFailedFetches = 2

// OnBrokerE2E implements kgo.HookBrokerE2E. franz-go silently repeats a fetch whose connection breaks.
func (h *health) OnBrokerE2E(broker kgo.BrokerMetadata, key int16, request kgo.BrokerE2E) {
	err := request.Err()
	if key != kmsg.Fetch.Int16() || errors.Is(err, context.Canceled) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil {
		delete(h.failedFetches, broker.NodeID)
		return
	}
	h.failedFetches[broker.NodeID]++
	if h.failedFetches[broker.NodeID] > maxFailedFetches {
		h.record(fmt.Errorf("fetch from broker %d: %w", broker.NodeID, err))
	}
}

func (h *health) err() error {
	switch failure := h.problem.Err(); {
	case failure != nil || h.member.Load():
		return failure
	case h.patterns != nil:
		return fmt.Errorf("%w, which requires a topic that matches %q and that the user may describe", errJoining, h.patterns)
	}
	return errJoining
}
