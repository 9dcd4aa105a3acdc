package kafka_test

import (
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{
		New:   func(t *testing.T) brokertest.Harness { return kafkatest.Harness(t, kafkatest.Brokers(t), 1) },
		OwnID: consumer.PositionID,
		Raw:   kafkatest.DescribeRaw,
	})
}
