package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/kafka"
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
			NewSource: func(bool) consumer.Source {
				source, err := kafka.New(topic.Config())
				require.NoError(t, err)
				return source
			},
			Publish: topic.PublishByEntity(partitions),
		}
	})
}
