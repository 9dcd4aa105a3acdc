package pubsub

import (
	"testing"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/replicatest"
)

// At its limit of delivery attempts, Pub/Sub moves a message to the dead-letter topic, so it has no limit that drops one.
//
// Guarantee: B16.
func TestReplicaContract(t *testing.T) {
	t.Parallel()
	subscription := func(ordered bool) func(*testing.T) replicatest.Subscription {
		return func(t *testing.T) replicatest.Subscription {
			address, _ := server(t)
			client := newClient(t, address)
			id := newTopic(t, client, &pubsubpb.Subscription{EnableMessageOrdering: ordered})
			return replicatest.Subscription{
				NewSource: func(bool) consumer.Source { return newSource(t, newClient(t, address), id) },
				Publish:   leasetest.PublishTo(newPublisher(t, client), id),
			}
		}
	}
	const refused = brokertest.KeysRefused
	replicatest.Run(t, "unordered", brokertest.ReplicaFeatures{UnorderedOnly: true}, subscription(false))
	// See TestEmulatorReordersNackedMessages.
	replicatest.Run(t, "ordered", brokertest.ReplicaFeatures{HeaderKeys: refused, FunctionKeys: refused, ReordersReturns: true}, subscription(true))
}
