package rabbitmq_test

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Deeply nested headers make the client close the connection on every delivery. That must not be
// reported as a network problem.
func TestUnreadableHeaders(t *testing.T) {
	t.Parallel()
	url := brokerURL(t)
	c := newClient(t, url, nil)
	deep := amqp.Table{}
	for range 40 {
		deep = amqp.Table{"a": deep}
	}
	c.sendAll(amqp.Publishing{Headers: deep})
	s := newSource(t, rabbitmq.Config{URL: url, Queue: c.queue, Backoff: consumer.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}})
	start(t, s)
	poll.Until(t, "Health says what is wrong", func() bool {
		err := s.Health()
		return err != nil && strings.Contains(err.Error(), "cannot read a message")
	})
}

// An unreadable message must not use up the delivery limit of the messages prefetched with it.
func TestUnreadableHeadersCostOthersNothing(t *testing.T) {
	t.Parallel()
	url := brokerURL(t)
	c := newClient(t, url, amqp.Table{amqp.QueueTypeArg: "quorum", "x-delivery-limit": 5})
	deep := amqp.Table{}
	for range 40 {
		deep = amqp.Table{"a": deep}
	}
	c.sendAll(amqp.Publishing{Headers: deep}, amqp.Publishing{Body: []byte("behind")})
	s := newSource(t, rabbitmq.Config{URL: url, Queue: c.queue, Backoff: consumer.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}})
	wantBehind(t, s)
}

// RabbitMQ adds x-delivery-count to the headers of a message that it delivers again, also where
// they fill a frame already. The client does not accept the longer one.
func TestHeadersThatOutgrowTheFrameCostOthersNothing(t *testing.T) {
	t.Parallel()
	url := brokerURL(t)
	c := newClient(t, url, amqp.Table{amqp.QueueTypeArg: "quorum", "x-delivery-limit": 5})
	full := amqp.Table{"a": strings.Repeat("x", 131_020)} // of 131 064 bytes
	c.sendAll(amqp.Publishing{Headers: full}, amqp.Publishing{Body: []byte("behind")})
	s := newSource(t, rabbitmq.Config{URL: url, Queue: c.queue, Backoff: consumer.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}})
	first := start(t, s)
	first.next()
	first.stop()
	wantBehind(t, s)
}

// wantBehind waits for the message behind the one that cannot be read. That one may end the
// connection before an acknowledgement is written.
func wantBehind(t *testing.T, s *rabbitmq.Source) {
	t.Helper()
	if d := start(t, s).next(); string(d.Body) != "behind" {
		t.Errorf("%.20q comes, want the message behind", d.Body)
	}
}
