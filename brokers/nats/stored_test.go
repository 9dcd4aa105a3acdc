package nats_test

import (
	"testing"
	"time"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{
		New: func(t *testing.T) brokertest.Harness {
			b := newBroker(t, pinned(time.Minute, time.Minute))
			return brokertest.Harness{Source: b.source(nats.Config{}), Publish: leasetest.PublishTo(newPublisher(t, b.url), subject)}
		},
		OwnID: consumer.PositionID,
	})
}
