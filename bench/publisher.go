package main

import (
	"context"
	"errors"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
)

// publisher publishes small batches on one long-lived connection.
type publisher struct {
	publish func(ctx context.Context, orders []order) error
	close   func()
}

func openPublisher(b broker, queue string) (*publisher, error) {
	switch b := b.(type) {
	case rabbitMQ:
		conn, err := amqp.Dial(b.url)
		if err != nil {
			return nil, err
		}
		ch, err := conn.Channel()
		if err != nil {
			return nil, err
		}
		return &publisher{func(ctx context.Context, orders []order) error {
			for _, o := range orders {
				err := ch.PublishWithContext(ctx, "", queue, false, false, amqp.Publishing{
					DeliveryMode: amqp.Persistent, MessageId: o.ID, CorrelationId: o.key(), Body: o.body()})
				if err != nil {
					return err
				}
			}
			return nil
		}, func() { _ = conn.Close() }}, nil
	case apacheKafka:
		w := &kafkago.Writer{Addr: kafkago.TCP(b.brokers...), Topic: queue, RequiredAcks: kafkago.RequireAll,
			Balancer: &kafkago.Hash{}, BatchTimeout: 1, BatchSize: 100}
		return &publisher{func(ctx context.Context, orders []order) error {
			ms := make([]kafkago.Message, len(orders))
			for i, o := range orders {
				ms[i] = kafkago.Message{Key: []byte(o.key()), Value: o.body(), Headers: []kafkago.Header{{Key: "message-id", Value: []byte(o.ID)}}}
			}
			return w.WriteMessages(ctx, ms...)
		}, func() { _ = w.Close() }}, nil
	}
	return nil, errors.New("no such broker")
}

// publishAtRate publishes rate messages per second in small batches, and stamps each with its time.
func (p *publisher) publishAtRate(ctx context.Context, all []order, rate int) error {
	const step = 20 * time.Millisecond
	ticks := time.NewTicker(step)
	defer ticks.Stop()
	for batch := range slices.Chunk(all, max(1, rate*int(step)/int(time.Second))) {
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		for i := range batch {
			batch[i].At = time.Now().UnixNano()
		}
		if err := p.publish(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
