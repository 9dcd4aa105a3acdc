package kafka_test

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
)

func TestEventConfirmedBehindAFailedOneIsStored(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	p := publisherThrough(t, topic, func(conn net.Conn) net.Conn { return closingConn{conn, 10_000} })
	results := p.Publish(t.Context(), []*consumer.Message{
		{Topic: topic.Name, Key: []byte("a"), Body: make([]byte, 20_000)},
		{Topic: topic.Name, Key: []byte("b"), Body: []byte("confirmed")},
	})
	require.Len(t, results, 2)
	require.NoError(t, results[1])
	topic.Send(0, "last")
	kafkatest.Start(t, topic.Config()).Want("", "confirmed", "last") // publisherThrough has sent the first
}

// A receiver that read the copied header would take different events for duplicates.
func TestEventIDReplacesACopiedHeader(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	event := &consumer.Message{ID: "own", Headers: consumer.Headers{{Key: kafka.HeaderID, Value: []byte("copied")}}}
	publishEvent(t, topic, event)
	require.Equal(t, consumer.Headers{{Key: kafka.HeaderID, Value: []byte(event.ID)}}, kafkatest.Start(t, topic.Config()).Next().Headers)
}
