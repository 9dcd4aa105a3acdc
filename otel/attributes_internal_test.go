package otel

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
)

func TestAttributesFollowTheMessagingConventions(t *testing.T) {
	t.Parallel()
	_, source := sourceAttributes(kafka.Group([]string{"127.0.0.1:1"}, "billing eu", "orders"))
	require.Contains(t, source, attribute.String("messaging.consumer.group.name", "billing eu"))

	describe := func(system string, m *consumer.Message) []attribute.KeyValue {
		return append(streamAttributes(system, m), messageAttributes(system, m)...)
	}
	require.Subset(t, describe("kafka", &consumer.Message{Topic: "orders", Position: "orders/3@1842"}), []attribute.KeyValue{
		attribute.String("messaging.destination.name", "orders"), attribute.String("messaging.destination.partition.id", "3"),
		attribute.Int("messaging.kafka.offset", 1842), attribute.Bool("messaging.kafka.message.tombstone", true),
	})
	require.Subset(t, describe("rabbitmq", &consumer.Message{Topic: "order.paid", Position: "queue a#b #17", Body: []byte("{}")}), []attribute.KeyValue{
		attribute.String("messaging.destination.name", "a#b"), attribute.String("messaging.rabbitmq.destination.routing_key", "order.paid"),
		attribute.Int("messaging.rabbitmq.message.delivery_tag", 17), attribute.Int("messaging.message.body.size", 2),
	})
	require.NotEmpty(t, describe("kafka", &consumer.Message{}), "a position may be empty")

	events := []*consumer.Message{{Topic: "orders"}, {Topic: "mail"}}
	require.Equal(t, []attribute.KeyValue{attribute.String("messaging.destination.name", "orders")}, sentTo("kafka", events[:1]))
	require.Empty(t, sentTo("kafka", events))
	require.Empty(t, sentTo("webhook", events[:1]))
}
