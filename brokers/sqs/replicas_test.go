package sqs

import (
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/replicatest"
)

// At its maxReceiveCount, SQS moves a message to the dead-letter queue, so it has no limit that drops one.
//
// Guarantee: B16.
func TestReplicaContract(t *testing.T) {
	t.Parallel()
	queue := func(suffix string) func(*testing.T) replicatest.Subscription {
		return func(t *testing.T) replicatest.Subscription {
			q := newQueue(t, suffix)
			return replicatest.Subscription{NewSource: func(bool) consumer.Source { return q.source(Config{}) }, Publish: q.produce}
		}
	}
	replicatest.Run(t, "standard", brokertest.ReplicaFeatures{UnorderedOnly: true}, queue(""))
	replicatest.Run(t, "fifo", brokertest.ReplicaFeatures{HeaderKeys: brokertest.KeysUnused, FunctionKeys: brokertest.KeysUnused}, queue(".fifo"))
}
