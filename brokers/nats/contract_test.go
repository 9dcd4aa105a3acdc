package nats_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
)

// The leases outlast the suite's timeout, so every redelivery must come from a handover.
func TestSourceContract(t *testing.T) {
	for name, settings := range map[string]jetstream.ConsumerConfig{
		"shared": {AckWait: time.Hour},
		"pinned": pinned(time.Hour, time.Hour),
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.Run(t, func(t *testing.T) brokertest.Harness {
				b := newBroker(t, settings)
				publish := leasetest.PublishTo(newPublisher(t, b.url), subject)
				return brokertest.Harness{
					Source: b.sourceWithLongTakeover(nats.Config{}),
					Publish: func(ctx context.Context, ms ...*consumer.Message) error {
						for _, m := range ms {
							if m.ID == "body" { // the suite repeats this ID, and the stream would drop the copies
								m.ID = ""
							}
						}
						return publish(ctx, ms...)
					},
					Features: brokertest.Features{ID: true, Type: true, Headers: true, PlainHeaders: true, Redelivered: true, SingleAck: true, Lease: true},
					Waiting:  func(context.Context) (int, error) { return int(b.info().NumPending), nil },
					Bound:    128 + 11, // the suite holds one message and reads ten more
				}
			})
		})
	}
}

func TestPublisherContract(t *testing.T) {
	brokertest.RunPublisher(t, func(t *testing.T) brokertest.PublisherHarness {
		b := newBroker(t, jetstream.ConsumerConfig{})
		proxy, url := faultproxy.InFrontOf(t, b.url)
		return brokertest.PublisherHarness{
			Publisher:    newPublisher(t, url),
			Topic:        subject,
			Source:       b.source(nats.Config{}),
			Features:     brokertest.Features{Type: true, Headers: true, Time: time.Nanosecond},
			UnknownTopic: "refunds.received",
			MakeInvalid:  func(m *consumer.Message) { m.Body = make([]byte, 3<<20) },
			Interrupt: func() func() {
				proxy.Refuse()
				proxy.Cut()
				return proxy.Accept
			},
		}
	})
}
