package franz

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/brokerlog"
	"github.com/ackafter/ackafter/internal/util/syncutil"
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

// topicInterval is how often topicLoop sends a request. It is less than failureMemory.
const topicInterval = 5 * time.Second

// topicLoop reports each configured topic that does not exist, because franz-go silently reads only the others.
func (s *session) topicLoop(ctx context.Context) {
	for len(s.settings.topics) > 0 && syncutil.Sleep(ctx, topicInterval) {
		asking, cancel := context.WithTimeout(ctx, requestTimeout)
		topics, _, _ := describeTopics(asking, s.client, s.settings.topics) // the fetches report an outage
		cancel()
		for _, name := range s.settings.topics {
			if topics[name].ErrorCode == kerr.UnknownTopicOrPartition.Code {
				s.health.record(fmt.Errorf("topic %q: %w", name, kerr.UnknownTopicOrPartition))
				break
			}
		}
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
