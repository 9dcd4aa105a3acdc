//go:build unix

package docs

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
)

func TestHashAsTheID(t *testing.T) {
	t.Parallel()
	url, ch := openChannel(t)
	queue := declareQueue(t, ch)
	require.NoError(t, ch.QueueBind(queue, queue+".*", "amq.topic", false, nil))
	for _, event := range []struct{ key, body string }{{".paid", "1"}, {".paid", "1"}, {".paid", "2"}, {".shipped", "1"}} {
		require.NoError(t, ch.Publish("amq.topic", queue+event.key, false, false, amqp.Publishing{Body: []byte(event.body)}))
	}
	s := newService(t)
	s.start(ackafter.Consumer{Source: rabbitmq.Queue(url, queue), Handler: s, Configure: func(c *consumer.Config[pgx.Tx]) {
		c.MessageID = func(m *consumer.Message) (string, error) {
			return fmt.Sprintf("%s/%x", m.Topic, sha256.Sum256(m.Body)), nil // Topic is the routing key
		}
	}})
	s.awaitRows(1, "handled where id ~ 'shipped'")
	require.Equal(t, 3, s.rows("handled"))
	require.Zero(t, s.rows("failed_messages"))
}

func TestSkippedMessagesWithoutAnID(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	ofType := func(name string) kafkago.Message {
		return kafkago.Message{Key: []byte("acme"), Value: []byte("{}"), Headers: []kafkago.Header{{Key: "event-type", Value: []byte(name)}}}
	}
	unwanted := ofType("page.viewed")
	unidentified := ofType("paid")
	wanted := ofType("paid")
	wanted.Headers = append(wanted.Headers, kafkago.Header{Key: "message-id", Value: []byte("p-1")})
	topic.Write(0, 0, unwanted, wanted, unwanted, wanted, unidentified)
	s := newService(t)
	handler := consumer.Mux[pgx.Tx]{
		Type:     func(m *consumer.Message) string { return m.Headers.Get("event-type") },
		Handlers: map[string]consumer.Handler[pgx.Tx]{"paid": s},
		Unknown:  consumer.SkipUnknown,
	}
	source := kafka.Group(topic.Brokers, topic.Group, topic.Name)
	s.start(ackafter.Consumer{Source: source, Handler: handler, Configure: func(c *consumer.Config[pgx.Tx]) {
		usualID := c.MessageID
		c.MessageID = func(m *consumer.Message) (string, error) {
			switch m.Headers.Get("event-type") {
			case "page.viewed", "cart.changed":
				return consumer.FirstID(usualID, consumer.PositionID)(m)
			}
			return usualID(m)
		}
	}})
	poll.Equal(t, "the committed offset", 5, func() int64 { return topic.Committed(0) })
	require.Equal(t, 1, s.rows("handled"))
	require.Equal(t, 1, s.rows("failed_messages"), "a wanted message still needs its own ID")
}
