package rabbitmq_test

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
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

// election makes the broker count every queue as it does a quorum queue without a leader.
type election struct {
	running atomic.Bool
	counts  atomic.Int32 // that it has replaced
}

func (e *election) dial(network, address string) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, limit)
	if err != nil {
		return nil, err
	}
	return &electionConn{Conn: conn, election: e}, nil
}

type electionConn struct {
	net.Conn
	election *election
	frame    bytes.Reader
}

func (c *electionConn) Read(p []byte) (int, error) {
	const queueDeclareOk, countBytes = "\x00\x32\x00\x0b", 8
	if c.frame.Len() == 0 {
		frame := readFrame(c.Conn)
		if c.election.running.Load() && frame != nil && frame[0] == methodFrame && bytes.HasPrefix(frame[frameHeader:], []byte(queueDeclareOk)) {
			clear(frame[len(frame)-1-countBytes : len(frame)-1])
			c.election.counts.Add(1)
		}
		c.frame.Reset(frame)
	}
	return c.frame.Read(p)
}

func TestQueueWithoutALeaderIsReported(t *testing.T) {
	t.Parallel()
	c := newClient(t, brokerURL(t), amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	c.send("a", "b", "c")
	var e election
	s := newSource(t, rabbitmq.Config{URL: brokerURL(t), Queue: c.queue, Prefetch: 1, AMQP: amqp.Config{Dial: e.dial}})
	start(t, s)
	awaitBacklog(t, s, 2, 1)

	e.running.Store(true)
	poll.Until(t, "the source has handled a response without a leader", func() bool { return e.counts.Load() >= 2 })
	ready, _, known := s.Backlog()
	require.True(t, known)
	require.EqualValues(t, 2, ready)
	require.NoError(t, s.Health(), "an ordinary election is no outage")

	require.True(t, rabbitmq.AgeSilence(s, 30*time.Second))
	require.ErrorIs(t, s.Health(), consumer.ErrOutage)
	require.ErrorContains(t, s.Health(), "no leader")

	e.running.Store(false)
	poll.Until(t, "the source is healthy", func() bool { return s.Health() == nil })
}
