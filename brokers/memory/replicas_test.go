package memory_test

import (
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/replicatest"
)

// Guarantee: B16.
func TestReplicaContract(t *testing.T) {
	t.Parallel()
	replicatest.Run(t, "one stream", brokertest.ReplicaFeatures{OneReceiver: true, Turns: brokertest.KeepsTurn}, func(*testing.T) replicatest.Subscription {
		b := memory.New()
		return replicatest.Subscription{NewSource: func(bool) consumer.Source { return b }, Publish: harness(b).Publish}
	})
}
