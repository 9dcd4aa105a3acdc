package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
)

// runWatermill runs a router with one handler, which gets one message at a time.
func (w *work) runWatermill(ctx context.Context, b broker) error {
	sub, err := b.watermill(w.Queue)
	if err != nil {
		return err
	}
	router, err := message.NewRouter(message.RouterConfig{CloseTimeout: closeTimeout}, watermill.NopLogger{})
	if err != nil {
		return err
	}
	router.AddConsumerHandler(subscriber, w.Queue, sub, func(m *message.Message) error {
		if _, err := w.gate.pass(m.Context(), 1); err != nil {
			return err
		}
		if err := w.handleOne(m.Context(), m.Payload); err != nil {
			return err
		}
		w.meter.add(1)
		return nil
	})
	return router.Run(ctx)
}
