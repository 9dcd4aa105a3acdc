package otel

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/app/local"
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

func TestSpanIsNamedAfterWhatItsConsumerReads(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ system, destination, topic, position, want string }{
		{"kafka", "", "orders", "orders/3@1842", "process orders"},
		{"kafka", "all", "orders", "orders/3@1842", "process all"},
		{"rabbitmq", "", "user.7", "queue billing #17", "process billing"},
		{"rabbitmq", "", "user.7", "queue amq.gen-JzTY20BRgKO #17", "process"},
		{"aws_sqs", "", "billing", "queue billing #a-b", "process billing"},
		{"gcp_pubsub", "", "billing", "subscription billing #9", "process billing"},
		{"nats", "", "user.7", "USERS~1700000000000000000@17", "process USERS"},
		{"nats", "", "user.7", "", "process"},
		{"webhook", "", "stripe", "webhook stripe #4", "process stripe"},
		{"outbox", localDestination(local.New("timers", "ackafter.outbox/timers")), "user.7", "", "process timers"},
		{"memory", "", "user.7", "memory/0@1", "process"},
	} {
		s := newSpans(Config{TracerProvider: sdktrace.NewTracerProvider()}, c.system, c.destination, nil)
		_, span := s.start(t.Context(), &consumer.Message{Topic: c.topic, Position: c.position}, trace.SpanContext{}, nil)
		require.Equal(t, c.want, span.(sdktrace.ReadOnlySpan).Name(), c.system)
	}
}
