package rabbitmq_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
)

// bindAsDocumented is the binding of docs/rabbitmq.md.
func bindAsDocumented(channel *amqp.Channel, queue, exchange string) error {
	err := channel.QueueBind(queue, "", exchange, false, amqp.Table{"x-match": "all", "version": "2"}) // not the number 2
	return err
}

func TestHeadersArePublishedAsStrings(t *testing.T) {
	t.Parallel()
	url := brokerURL(t)
	byString, byNumber := newClient(t, url, nil), newClient(t, url, nil)
	exchange := byString.queue
	require.NoError(t, byString.ch.ExchangeDeclare(exchange, amqp.ExchangeHeaders, false, true, false, false, nil))
	require.NoError(t, bindAsDocumented(byString.ch, byString.queue, exchange))
	require.NoError(t, byNumber.ch.QueueBind(byNumber.queue, "", exchange, false, amqp.Table{"x-match": "all", "version": int32(2)}))
	p := newPublisher(t, rabbitmq.PublisherConfig{URL: url, Exchange: exchange})
	publish := func(name, value string) []error {
		headers := consumer.Headers{{Key: "version", Value: []byte("2")}, {Key: name, Value: []byte(value)}}
		return p.Publish(t.Context(), rabbitmq.WithoutConfirmTimeout(p, []*consumer.Message{{ID: name, Topic: "orders", Headers: headers}}))
	}

	require.Nil(t, publish("timelimit", "[30, 60]"))
	require.Equal(t, "[30, 60]", byString.get().Headers["timelimit"], "Celery expects a list")
	missed, err := byNumber.waiting()
	require.NoError(t, err)
	require.Zero(t, missed)

	for _, name := range []string{"CC", "BCC"} {
		results := publish(name, "audit")
		require.Len(t, results, 1)
		require.ErrorContains(t, results[0], "unacceptable_type_in_header")
	}
}
