package pubsub

import (
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{
		New:   func(t *testing.T) brokertest.Harness { return newHarness(t, false) },
		OwnID: AssignedID,
	})
}
