package push_test

import (
	"context"
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
)

// Guarantee: I6.
func TestContract(t *testing.T) {
	brokertest.Run(t, func(*testing.T) brokertest.Harness {
		b := memory.New()
		oneStream := make(chan struct{}, 1) // a stream is closed before the next one is opened
		return brokertest.Harness{
			Source: push.New(push.Config{Redelivery: push.RedeliveryFlagged, Loop: func(ctx context.Context, src *push.Source) error {
				return b.Run(ctx, func(ctx context.Context, from consumer.Stream) error {
					oneStream <- struct{}{}
					defer func() { <-oneStream }()
					return forward(ctx, from, src)
				})
			}}),
			Publish:    func(_ context.Context, ms ...*consumer.Message) error { b.Publish(ms...); return nil },
			Disconnect: func(context.Context) error { b.Disconnect(); return nil },
			Features:   brokertest.Features{ID: true, Type: true, Headers: true, HeaderOrder: true, Redelivered: true, SingleAck: true, Time: 1},
		}
	})
}

// forward submits the messages of a broker's stream until either side ends.
func forward(ctx context.Context, from consumer.Stream, src *push.Source) error {
	to, err := src.Open(ctx, from.Name())
	if err != nil {
		return err
	}
	defer to.Close()
	ctx, cancel := context.WithCancel(ctx)
	go func() { <-to.Stopping(); cancel() }()
	for {
		ms, err := from.Next(ctx, 100)
		ack := func(i int, err error) {
			if err == nil {
				_ = from.Ack(context.Background(), ms[i])
			}
		}
		if err != nil || to.Submit(ctx, ack, ms...) != nil {
			return nil
		}
	}
}
