package otel

import (
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/sourcelink"
	"github.com/ackafter/ackafter/internal/unwrap"
)

// sourceAttributes returns the attributes of source, which may be wrapped.
func sourceAttributes(source consumer.Source) (system string, attributes []attribute.KeyValue) {
	system = "unknown"
	if s, ok := unwrap.Find[consumer.SystemNamer](source); ok {
		system = s.System()
	}
	attributes = append(attributes, keySystem.String(system))
	if s, ok := unwrap.Find[interface{ Subscriptions() []string }](source); ok {
		if group := sourcelink.KafkaGroup(s.Subscriptions()); group != "" {
			attributes = append(attributes, keyGroup.String(group))
		}
	}
	return system, attributes
}

// streamAttributes returns the attributes that m shares with the other messages of its batch.
func streamAttributes(system string, m *consumer.Message) []attribute.KeyValue {
	stream, _ := splitPosition(m.Position)
	switch system {
	case "kafka":
		return []attribute.KeyValue{keyDestination.String(m.Topic), keyPartition.String(strings.TrimPrefix(stream, m.Topic+"/"))}
	case "rabbitmq":
		return []attribute.KeyValue{keyDestination.String(strings.TrimPrefix(stream, "queue "))}
	case "aws_sqs":
		return []attribute.KeyValue{keyDestination.String(m.Topic)}
	case "gcp_pubsub":
		return []attribute.KeyValue{keySubscription.String(m.Topic)}
	}
	return nil
}

// messageAttributes omits the key, which is often personal data.
func messageAttributes(system string, m *consumer.Message) []attribute.KeyValue {
	attributes := []attribute.KeyValue{
		keyID.String(m.ID), keyBodySize.Int(len(m.Body)), keyAttempt.Int(m.Attempt), keyPosition.String(sanitize(m.Position)),
	}
	_, number := splitPosition(m.Position)
	switch system {
	case "kafka":
		return append(attributes, keyOffset.Int64(number), keyTombstone.Bool(m.Body == nil))
	case "rabbitmq":
		return append(attributes, keyDeliveryTag.Int64(number), keyRoutingKey.String(sanitize(m.Topic)))
	}
	return attributes
}

// splitPosition parses a position such as "orders/3@1842" or "queue orders #17".
func splitPosition(position string) (stream string, number int64) {
	i := strings.LastIndexAny(position, "@#")
	number, _ = strconv.ParseInt(position[i+1:], 10, 64) // zero if there is none
	return sanitize(strings.TrimSpace(position[:max(i, 0)])), number
}

// sentTo returns the destination of a batch of events, if they share one. The topics of other systems
// are omitted, because they are routing keys, or URLs that may hold secrets.
func sentTo(system string, events []*consumer.Message) []attribute.KeyValue {
	differs := func(m *consumer.Message) bool { return m.Topic != events[0].Topic }
	if len(events) == 0 || slices.ContainsFunc(events, differs) || !slices.Contains([]string{"kafka", "aws_sqs", "gcp_pubsub"}, system) {
		return nil
	}
	return []attribute.KeyValue{keyDestination.String(sanitize(events[0].Topic))}
}
