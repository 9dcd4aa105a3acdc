package nats_test

import (
	"context"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/replicatest"
)

// Guarantee: B8, B11, B14, B16.
func TestReplicaContract(t *testing.T) {
	t.Parallel()
	const limit, refused = 6, brokertest.KeysRefused
	plain := jetstream.ConsumerConfig{AckWait: 10 * time.Second}
	limited := jetstream.ConsumerConfig{AckWait: 10 * time.Second, MaxDeliver: limit}
	unpinned := brokertest.ReplicaFeatures{SourceKeys: refused, HeaderKeys: refused, FunctionKeys: refused}
	replicatest.Run(t, "declared", brokertest.ReplicaFeatures{Turns: brokertest.HandsOver}, consumerWith(plain, &plain))
	replicatest.Run(t, "declared with a limit", brokertest.ReplicaFeatures{Turns: brokertest.KeepsTurn, OneReceiver: true, DeliveryLimit: limit},
		consumerWith(limited, &limited))
	replicatest.Run(t, "not pinned", unpinned, consumerWith(plain, nil))
	unpinned.DeliveryLimit = limit
	replicatest.Run(t, "not pinned with a limit", unpinned, consumerWith(limited, nil))
}

// consumerWith returns a function that creates a consumer with settings, whose sources have declare.
func consumerWith(settings jetstream.ConsumerConfig, declare *jetstream.ConsumerConfig) func(*testing.T) replicatest.Subscription {
	return func(t *testing.T) replicatest.Subscription {
		b := newBroker(t, settings)
		return replicatest.Subscription{
			NewSource: func(keyed bool) consumer.Source {
				config := nats.Config{Declare: declare}
				if keyed {
					config.Key = func(m *consumer.Message) []byte { return []byte(m.Headers.Get(brokertest.EntityHeader)) }
				}
				return b.source(config)
			},
			Publish: func(ctx context.Context, ms ...*consumer.Message) error {
				for _, m := range ms {
					header := natsgo.Header{}
					for _, h := range m.Headers {
						header.Set(h.Key, string(h.Value))
					}
					if _, err := b.js.PublishMsg(ctx, &natsgo.Msg{Subject: subject, Header: header, Data: m.Body}); err != nil {
						return err
					}
				}
				return nil
			},
		}
	}
}
