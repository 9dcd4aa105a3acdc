//go:build unix

package promises

import (
	"crypto/rand"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/servers"
)

// message returns a message with a new ID, the customer as its key, and a body such as "alice paid".
func message(customer, event string) *consumer.Message {
	created := time.Now().Add(-time.Minute) // the clock of a database in a virtual machine can be behind
	return &consumer.Message{ID: rand.Text(), Key: []byte(customer), Time: created, Body: []byte(customer + " " + event)}
}

// kafkaTopic is a topic with one partition.
type kafkaTopic struct{ *kafkatest.Topic }

// useKafka creates the topic that the workers read.
func (f *fixture) useKafka() kafkaTopic {
	f.t.Helper()
	topic := kafkatest.New(f.t, kafkatest.Brokers(f.t), 1)
	f.settings.KafkaBrokers = topic.Brokers
	f.settings.Group = topic.Group
	f.settings.Topic = topic.Name
	return kafkaTopic{topic}
}

func (k kafkaTopic) send(ms ...*consumer.Message) {
	k.T.Helper()
	for _, m := range ms {
		id := kafkago.Header{Key: "message-id", Value: []byte(m.ID)}
		k.Write(0, 0, kafkago.Message{Headers: []kafkago.Header{id}, Key: m.Key, Time: m.Time, Value: m.Body})
	}
}

// acknowledged returns the offset that the workers have committed.
func (k kafkaTopic) acknowledged() int64 { return k.Committed(0) }

// amqpConfirmation is the class and method of basic.ack, with which RabbitMQ confirms an event.
const amqpConfirmation = "\x00\x3c\x00\x50"

// rabbitQueue is a queue with a single active consumer.
type rabbitQueue struct {
	t       *testing.T
	name    string
	network *faultproxy.Proxy // between the workers and RabbitMQ
	channel *amqp.Channel     // unaffected by the faults of network
}

// useRabbitMQ creates the queue that the workers read or publish to.
func (f *fixture) useRabbitMQ() *rabbitQueue {
	t := f.t
	t.Helper()
	url := servers.RequireShared(t, "AMQP_URL")
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, channel.Confirm(false))

	name := "ackafter-test-" + rand.Text()
	_, err = channel.QueueDeclare(name, true, false, false, false, amqp.Table{"x-single-active-consumer": true})
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })

	network, proxyURL := faultproxy.InFrontOf(t, url)
	f.settings.AMQPURL = proxyURL
	f.settings.Queue = name
	return &rabbitQueue{t: t, name: name, network: network, channel: channel}
}

func (q *rabbitQueue) send(ms ...*consumer.Message) {
	q.t.Helper()
	for _, m := range ms {
		p := amqp.Publishing{MessageId: m.ID, Headers: amqp.Table{"ackafter-key": string(m.Key)}, Timestamp: m.Time, Body: m.Body}
		confirmation, err := q.channel.PublishWithDeferredConfirm("", q.name, false, false, p)
		require.NoError(q.t, err)
		receive(q.t, "RabbitMQ's confirmation", confirmation.Done())
		require.True(q.t, confirmation.Acked())
	}
}

// length returns the number of messages that wait for a worker.
func (q *rabbitQueue) length() int {
	q.t.Helper()
	state, err := q.channel.QueueDeclarePassive(q.name, true, false, false, false, nil)
	require.NoError(q.t, err)
	return state.Messages
}

// drain removes all messages, and returns them in order.
func (q *rabbitQueue) drain() (all []amqp.Delivery) {
	q.t.Helper()
	for {
		delivery, ok, err := q.channel.Get(q.name, true)
		require.NoError(q.t, err)
		if !ok {
			return all
		}
		all = append(all, delivery)
	}
}
