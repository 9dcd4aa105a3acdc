package franz

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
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
	member   atomic.Bool
	problem  brokerlog.Problem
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

func (h *health) err() error {
	switch failure := h.problem.Err(); {
	case failure != nil || h.member.Load():
		return failure
	case h.patterns != nil:
		return fmt.Errorf("%w, which requires a topic that matches %q and that the user may describe", errJoining, h.patterns)
	}
	return errJoining
}
