package franz_test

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
		New: func(t *testing.T) brokertest.Harness {
			topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
			return brokertest.Harness{Source: newSource(t, config(topic)), Publish: topic.Publish}
		},
		OwnID: consumer.PositionID,
		Raw:   kafkatest.DescribeRaw,
	})
}
