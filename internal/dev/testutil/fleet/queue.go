package fleet

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// KafkaTimeout is both the session timeout and the rebalance timeout of a process.
const KafkaTimeout = 6 * time.Second

// Queue is the address of a RabbitMQ queue, or of a Kafka topic and its group.
type Queue struct {
	Name    string
	AMQPURL string
	// Prefetch is that of the RabbitMQ source. Zero means the default.
	Prefetch int
	// Declare is that of the RabbitMQ source, without its arguments.
	Declare *rabbitmq.Topology
	// Expires is the x-expires of Declare, or zero.
	Expires time.Duration

	KafkaBrokers []string
	Group        string
}

func (q Queue) source() (consumer.Source, error) {
	if q.AMQPURL == "" {
		return kafka.New(kafka.Config{
			Brokers: q.KafkaBrokers, Group: q.Group, Topics: []string{q.Name},
			SessionTimeout: KafkaTimeout, RebalanceTimeout: KafkaTimeout, HeartbeatInterval: KafkaTimeout / 12,
		})
	}
	return rabbitmq.New(rabbitmq.Config{URL: q.AMQPURL, Queue: q.Name, Prefetch: q.Prefetch, Declare: q.topology()})
}

func (q Queue) topology() *rabbitmq.Topology {
	if q.Declare == nil || q.Expires == 0 {
		return q.Declare
	}
	t := *q.Declare
	t.Arguments = amqp.Table{"x-expires": q.Expires.Milliseconds()}
	return &t
}

// Producer sends payments with distinct IDs and keys. It is safe for concurrent use.
type Producer struct {
	Queue
	t       *testing.T
	publish func(ctx context.Context, ids []string, sent time.Time) error
	sent    atomic.Int64
}

// Kafka returns a producer for topic.
func Kafka(t *testing.T, topic *kafkatest.Topic) *Producer {
	publish := func(ctx context.Context, ids []string, sent time.Time) error {
		var ms []*consumer.Message
		for _, id := range ids {
			ms = append(ms, &consumer.Message{Time: sent, Key: []byte(id), Body: []byte("{}"), Headers: consumer.Headers{{Key: "id", Value: []byte(id)}}})
		}
		return topic.Publish(ctx, ms...)
	}
	return &Producer{Queue: Queue{Name: topic.Name, KafkaBrokers: topic.Brokers, Group: topic.Group}, t: t, publish: publish}
}

// RabbitMQ declares a queue with arguments, which is deleted when the test ends, and returns its producer.
func RabbitMQ(t *testing.T, url string, arguments amqp.Table) *Producer {
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, ch.Confirm(false))
	name := "ackafter-test-" + rand.Text()
	_, err = ch.QueueDeclare(name, true, false, false, false, arguments)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = ch.QueueDelete(name, false, false, false) })

	publish := func(ctx context.Context, ids []string, sent time.Time) error {
		var last *amqp.DeferredConfirmation
		var err error
		for _, id := range ids {
			payment := amqp.Publishing{MessageId: id, Timestamp: sent, Body: []byte("{}"), Headers: amqp.Table{"ackafter-key": id}}
			last, err = ch.PublishWithDeferredConfirmWithContext(ctx, "", name, false, false, payment)
			if err != nil {
				return err
			}
		}
		_, err = last.WaitContext(ctx)
		return err
	}
	return &Producer{Queue: Queue{Name: name, AMQPURL: url}, t: t, publish: publish}
}

// Send sends n payments, at least one, and waits until the broker has them.
func (p *Producer) Send(n int) { p.SendDated(n, time.Time{}) }

// SendDated is like Send, but gives the payments a timestamp.
func (p *Producer) SendDated(n int, sent time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	end := int(p.sent.Add(int64(n)))
	var ids []string
	for i := end - n; i < end; i++ {
		ids = append(ids, fmt.Sprintf("pay-%04d", i))
	}
	assert.NoError(p.t, p.publish(ctx, ids, sent))
}

// Sent returns the number of payments so far.
func (p *Producer) Sent() int { return int(p.sent.Load()) }

// Flow sends perSecond payments a second, until stop is called or the test ends.
func (p *Producer) Flow(perSecond int) (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var flowing sync.WaitGroup
	flowing.Go(func() {
		began := time.Now()
		sent := 0
		for syncutil.Sleep(ctx, time.Second/5) {
			// The amount follows the clock, so that a slow broker does not lower the rate.
			due := int(time.Since(began) * time.Duration(perSecond) / time.Second)
			if due > sent {
				p.Send(due - sent)
				sent = due
			}
		}
	})
	p.t.Cleanup(flowing.Wait)
	return func() {
		cancel()
		flowing.Wait()
	}
}
