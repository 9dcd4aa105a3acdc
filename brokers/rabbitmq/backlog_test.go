package rabbitmq_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/poll"
)

func awaitBacklog(t *testing.T, s *rabbitmq.Source, wantReady, wantUnacknowledged int64) {
	t.Helper()
	poll.Until(t, "the backlog is counted", func() bool {
		ready, unacknowledged, known := s.Backlog()
		return known && ready == wantReady && unacknowledged == wantUnacknowledged
	})
}

// pausedQueue is a quorum queue with 30 messages, of which a paused runner holds 10.
type pausedQueue struct {
	client *client
	source *rabbitmq.Source
	runner *waitingRunner
	cut    func() // closes the source's connection, as the consumer timeout closes its channel
}

func startPaused(t *testing.T, arguments amqp.Table) pausedQueue {
	url := brokerURL(t)
	c := newClient(t, url, nil)
	c.delete()
	p, proxied := newProxy(t, url)
	s := newSource(t, rabbitmq.Config{
		URL: proxied, Queue: c.queue, Prefetch: 10, Declare: &rabbitmq.Topology{Type: amqp.QueueTypeQuorum, Arguments: arguments},
		Backoff: consumer.Backoff{Max: time.Millisecond}, Logger: slog.New(slog.DiscardHandler),
	})
	r := newWaitingRunner(t, s)
	r.Pause()
	runInBackground(t, r)
	poll.Until(t, "the queue is consumed", func() bool { return s.Health() == nil })
	c.sendNumbered(30, "good", true)
	awaitBacklog(t, s, 20, 10)
	return pausedQueue{client: c, source: s, runner: r, cut: p.cut}
}

func TestBacklogIsCountedWithAndWithoutASubscription(t *testing.T) {
	t.Parallel()
	p := startPaused(t, nil)
	p.cut()
	poll.Until(t, "the source stays unsubscribed", func() bool {
		err := p.source.Health()
		return err != nil && strings.Contains(err.Error(), "not subscribing")
	})
	awaitBacklog(t, p.source, 30, 0)
	p.runner.Resume()
	awaitBacklog(t, p.source, 0, 0)
}

// Without a consumer, the broker would delete the queue with all its messages.
func TestPausedSourceStaysSubscribedToAQueueThatExpires(t *testing.T) {
	t.Parallel()
	p := startPaused(t, amqp.Table{"x-expires": int32(600_000)})
	p.cut()
	p.client.sendNumbered(1, "good", true)
	awaitBacklog(t, p.source, 21, 10)
}
