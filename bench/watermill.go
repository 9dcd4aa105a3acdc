package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"
	wkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
)

type watermillHandler func(ctx context.Context, partition int, body []byte) error

// runRouter runs a Watermill router with as many subscribers as there are
// workers: each handles one message at a time.
func runRouter(ctx context.Context, workers int, add func(i int, r *message.Router) error) error {
	router, err := message.NewRouter(message.RouterConfig{CloseTimeout: closeTimeout}, watermill.NopLogger{})
	if err != nil {
		return err
	}
	for i := range workers {
		if err := add(i, router); err != nil {
			return err
		}
	}
	return router.Run(ctx)
}

func addHandler(router *message.Router, name, topic string, sub message.Subscriber, handle watermillHandler) {
	router.AddConsumerHandler(name, topic, sub, func(m *message.Message) error {
		partition, _ := wkafka.MessagePartitionFromCtx(m.Context()) // zero for RabbitMQ
		return handle(m.Context(), int(partition), m.Payload)
	})
}
