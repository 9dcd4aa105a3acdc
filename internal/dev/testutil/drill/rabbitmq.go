package drill

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
)

type rabbitMQ struct{}

func (rabbitMQ) variable() string { return "AMQP_URL" }

// rabbitPrefetch is small, so that every worker gets messages from each round.
const rabbitPrefetch = 16

// keyHeader carries an order's key, as it does for events from the outbox.
const keyHeader = "ackafter-key"

func (rabbitMQ) source(c Config, queue string, maxBatch int) (consumer.Source, error) {
	return rabbitmq.New(rabbitmq.Config{
		URL: c.BrokerURL, Queue: queue, Prefetch: max(rabbitPrefetch, maxBatch), Backoff: consumer.Backoff{Max: reconnectLimit},
	})
}

func (rabbitMQ) messageID(m *consumer.Message) (string, error) { return consumer.BrokerID(m) }

func (rabbitMQ) publisher(c Config) (brokers.Publisher, error) {
	return rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: c.BrokerURL})
}

// rabbitQueue is a durable queue, and a channel in confirm mode to publish to
// it.
type rabbitQueue struct {
	url, name string
	link      *rabbitConn // nil while disconnected
}

func (rabbitMQ) open(ctx context.Context, c Config, name string) (queue, error) {
	q := &rabbitQueue{url: c.BrokerURL, name: name}
	// Use a classic queue, because newer quorum queues drop a message after 20 deliveries. Declare it only
	// once, so that a broker that loses the queue causes an error.
	args := amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeClassic}
	err := q.use(ctx, func(l *rabbitConn) error {
		_, err := l.ch.QueueDeclare(name, true, false, false, false, args)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("declare the queue: %w", err)
	}
	return q, nil
}

// use calls do with a connection, and discards the connection after an error.
func (q *rabbitQueue) use(ctx context.Context, do func(*rabbitConn) error) (err error) {
	if q.link == nil {
		q.link, err = dialRabbit(ctx, q.url)
		if err != nil {
			return err
		}
	}
	defer q.link.closeOnCancel(ctx)()
	if err := do(q.link); err != nil {
		q.disconnect()
		return err
	}
	return nil
}

func (q *rabbitQueue) disconnect() {
	if q.link != nil {
		_ = q.link.conn.CloseDeadline(time.Now().Add(time.Second)) // perhaps it is closed already
		q.link = nil
	}
}

func (q *rabbitQueue) publish(ctx context.Context, orders []Order) error {
	return q.use(ctx, func(l *rabbitConn) error { return l.publish(ctx, q.name, orders) })
}

func (q *rabbitQueue) state(ctx context.Context) (ready, consumers int, err error) {
	err = q.use(ctx, func(l *rabbitConn) error {
		s, err := l.ch.QueueDeclarePassive(q.name, true, false, false, false, nil)
		if err != nil {
			return fmt.Errorf("look at the queue: %w", err)
		}
		ready = s.Messages
		consumers = s.Consumers
		return nil
	})
	return ready, consumers, err
}

func (q *rabbitQueue) delete(ctx context.Context) error {
	q.disconnect() // the connection may be stale
	defer q.disconnect()
	return q.use(ctx, func(l *rabbitConn) error {
		_, err := l.ch.QueueDelete(q.name, false, false, false)
		return err
	})
}
