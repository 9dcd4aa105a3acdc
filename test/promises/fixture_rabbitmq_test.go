//go:build unix

package promises

import (
	"crypto/rand"
	"encoding/binary"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// amqpAck is the class and method of basic.ack, which acknowledges a message or confirms an event.
const amqpAck = "\x00\x3c\x00\x50"

// rabbitQueue implements broker, with a single active consumer.
type rabbitQueue struct {
	t       *testing.T
	queue   string
	network *faultproxy.Proxy
	channel *amqp.Channel
	sent    uint64
	taken   []event // what published has removed from the queue
}

// useRabbitMQ creates the queue that the workers read or publish to.
func (f *fixture) useRabbitMQ() {
	t := f.t
	t.Helper()
	url := servers.RequireShared(t, "AMQP_URL")
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, channel.Confirm(false))

	f.network, f.settings.AMQPURL = faultproxy.InFrontOf(t, url)
	f.broker = newRabbitQueue(t, f.network, channel)
	f.broker.create()
	f.settings.Topic = f.broker.name()
}

func newRabbitQueue(t *testing.T, network *faultproxy.Proxy, channel *amqp.Channel) *rabbitQueue {
	return &rabbitQueue{t: t, queue: "ackafter-test-" + rand.Text(), network: network, channel: channel}
}

// useSmallQueue returns a RabbitMQ queue that rejects messages while it holds two.
func (f *fixture) useSmallQueue() broker {
	f.t.Helper()
	f.useRabbitMQ()
	small := f.broker.sibling().(*rabbitQueue)
	small.declare(amqp.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
	return small
}

func (q *rabbitQueue) name() string    { return q.queue }
func (q *rabbitQueue) sibling() broker { return newRabbitQueue(q.t, q.network, q.channel) }
func (q *rabbitQueue) create()         { q.declare(amqp.Table{"x-single-active-consumer": true}) }

func (q *rabbitQueue) declare(arguments amqp.Table) {
	q.t.Helper()
	_, err := q.channel.QueueDeclare(q.queue, true, false, false, false, arguments)
	require.NoError(q.t, err)
	q.t.Cleanup(func() { _, _ = q.channel.QueueDelete(q.queue, false, false, false) })
}

func (q *rabbitQueue) send(ms ...*consumer.Message) {
	q.t.Helper()
	for _, m := range ms {
		headers := amqp.Table{"ackafter-key": string(m.Key), "currency": "EUR"}
		for _, h := range m.Headers {
			headers[h.Key] = string(h.Value)
		}
		p := amqp.Publishing{MessageId: m.ID, Headers: headers, Timestamp: m.Time, Body: m.Body}
		confirmation, err := q.channel.PublishWithDeferredConfirm("", q.queue, false, false, p)
		require.NoError(q.t, err)
		receive(q.t, "RabbitMQ's confirmation", confirmation.Done())
		require.True(q.t, confirmation.Acked())
		q.sent++
	}
}

// sendAndAwaitAck watches the network, because AMQP cannot ask what is acknowledged. The first connection numbers its
// deliveries as they were sent.
func (q *rabbitQueue) sendAndAwaitAck(m *consumer.Message) {
	q.t.Helper()
	ack := q.network.StallBefore(faultproxy.Request, string(binary.BigEndian.AppendUint64([]byte(amqpAck), q.sent+1)))
	q.send(m)
	receive(q.t, "the acknowledgement of "+m.ID, ack.Sprung())
	q.network.Resume()
}

func (q *rabbitQueue) published() []event {
	q.t.Helper()
	for {
		delivery, ok, err := q.channel.Get(q.queue, true)
		require.NoError(q.t, err)
		if !ok {
			return q.taken
		}
		require.Equal(q.t, amqp.Persistent, delivery.DeliveryMode, "a restart of RabbitMQ would lose the event")
		key, _ := delivery.Headers["ackafter-key"].(string)
		q.taken = append(q.taken, event{id: delivery.MessageId, key: key, body: string(delivery.Body)})
	}
}

// endSessions has nothing to do, because a session ends with its connection.
func (*rabbitQueue) endSessions() {}
