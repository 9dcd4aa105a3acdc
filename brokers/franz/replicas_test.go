package franz_test

import (
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/replicatest"
)

// Guarantee: B16.
func TestReplicaContract(t *testing.T) {
	t.Parallel()
	const partitions = 3
	replicatest.Run(t, "group", brokertest.ReplicaFeatures{}, func(t *testing.T) replicatest.Subscription {
		topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
		return replicatest.Subscription{
			NewSource: func(bool) consumer.Source { return newSource(t, config(topic)) },
			Publish:   topic.PublishByEntity(partitions),
		}
	})
}
