package memory

import (
	"context"
	"errors"
	"slices"

	"github.com/ackafter/ackafter/consumer"
)

// Publisher publishes outbox events of every topic to a [Broker]. It implements brokers.Publisher
// and is safe for concurrent use. Create it with [NewPublisher].
type Publisher struct{ broker *Broker }

// NewPublisher returns a publisher to b.
func NewPublisher(b *Broker) *Publisher { return &Publisher{b} }

// Validate returns an error unless p has a valid broker.
func (p *Publisher) Validate() error {
	if p == nil {
		return errors.New("memory: create the publisher with NewPublisher")
	}
	return p.broker.Validate()
}

// System returns "memory", for traces and metrics.
func (*Publisher) System() string { return "memory" }

// Publish appends copies of ms to the broker's streams. Like the Kafka publisher, it adds the
// headers "id" and "type", unless an event has them. It never fails.
func (p *Publisher) Publish(_ context.Context, ms []*consumer.Message) []error {
	events := make([]*consumer.Message, len(ms))
	for i, m := range ms {
		event := *m
		event.Headers = withHeader(withHeader(m.Headers, "id", m.ID), "type", m.Type)
		events[i] = &event
	}
	p.broker.Publish(events...)
	return nil
}

func withHeader(headers consumer.Headers, key, value string) consumer.Headers {
	if _, exists := headers.Lookup(key); exists || value == "" {
		return headers
	}
	return append(slices.Clip(headers), consumer.Header{Key: key, Value: []byte(value)})
}
