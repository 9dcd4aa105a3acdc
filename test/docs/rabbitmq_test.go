//go:build unix

package docs

import (
	"context"
	"crypto/rand"
	"testing"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

func declareExchange(url, name, kind string) error {
	conn, err := amqp.Dial(url) // one node's URL, not a list
	if err != nil {
		return err
	}
	defer conn.Close()
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	const durable, autoDelete, internal, noWait = true, false, false, false
	return channel.ExchangeDeclare(name, kind, durable, autoDelete, internal, noWait, nil)
}

func declareAndStart(s service, url, exchange, queue string) error {
	if err := declareExchange(url, exchange, amqp.ExchangeTopic); err != nil {
		return err
	}
	source, err := rabbitmq.New(rabbitmq.Config{
		URL:     url,
		Queue:   queue,
		Declare: &rabbitmq.Topology{Bindings: []rabbitmq.Binding{{Exchange: exchange, RoutingKey: "order.*"}}},
	})
	if err != nil {
		return err
	}
	s.start(ackafter.Consumer{Source: source, Handler: s})
	poll.Until(s.t, "the source consumes", func() bool { return source.Health() == nil })
	return nil
}

func TestDeclaringAnExchange(t *testing.T) {
	t.Parallel()
	url, ch := openChannel(t)
	name := "ackafter-test-" + rand.Text()
	t.Cleanup(func() {
		_, _ = ch.QueueDelete(name, false, false, false)
		_ = ch.ExchangeDelete(name, false, false)
	})
	s := newService(t)
	require.NoError(t, declareAndStart(s, url, name, name))
	require.NoError(t, declareExchange(url, name, amqp.ExchangeTopic), "in a second replica")
	require.NoError(t, ch.Publish(name, "order.paid", false, false, amqp.Publishing{MessageId: "p-1"}))
	s.awaitRows(1, "handled")
}

func publishReplies(app *ackafter.App, url string) error {
	replies, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: url, AllowUnroutable: true})
	if err != nil {
		return err
	}
	app.Publish(replies, func(c *outbox.Config) { c.Destination = "replies" })
	return nil
}

func reply(ctx context.Context, tx pgx.Tx, m *consumer.Message, body []byte) error {
	request := m.Raw.(*amqp.Delivery)
	if request.ReplyTo == "" {
		return nil
	}
	headers := consumer.Headers{{Key: "correlation-id", Value: []byte(request.CorrelationId)}}
	return outbox.Write(ctx, tx, outbox.Event{Destination: "replies", Topic: request.ReplyTo, Headers: headers, Body: body})
}

func TestReplyingToARequest(t *testing.T) {
	t.Parallel()
	const direct = "amq.rabbitmq.reply-to"
	url, ch := openChannel(t)
	requests := declareQueue(t, ch)
	ownQueue := declareQueue(t, ch)
	clients := map[string]<-chan amqp.Delivery{}
	for _, queue := range []string{ownQueue, direct} {
		deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
		require.NoError(t, err)
		clients[queue] = deliveries
	}
	for _, queue := range []string{"", ownQueue + ".deleted", ownQueue, direct} {
		require.NoError(t, ch.Publish("", requests, false, false, amqp.Publishing{MessageId: rand.Text(), ReplyTo: queue, CorrelationId: "for " + queue}))
	}
	s := newService(t)
	require.NoError(t, publishReplies(s.app, url))
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		return reply(ctx, tx, m, []byte("done"))
	}
	s.start(ackafter.Consumer{Source: rabbitmq.Queue(url, requests), Handler: consumer.HandlerFunc[pgx.Tx](handle)})
	for queue, deliveries := range clients {
		poll.Equal(t, "the reply's correlation ID", "for "+queue, func() string {
			select {
			case d := <-deliveries:
				return d.CorrelationId
			default:
				return ""
			}
		})
	}
	s.awaitRows(0, "outbox")
	require.Zero(t, s.rows("failed_messages"))
}
