package kfake

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// simulate runs test in parallel and in simulated time, where the default timeouts cost nothing and
// a busy machine cannot trigger one. The test must use a [virtualCluster].
func simulate(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // the clock stops with the test, and the clients still have timers
		test(t)
	})
}

// virtualCluster is a fake cluster on an in-memory network.
type virtualCluster struct {
	*kfake.Cluster
	t       *testing.T
	network *kfake.VirtualNetwork
}

func newVirtualCluster(t *testing.T, brokers int, options ...kfake.Opt) *virtualCluster {
	t.Helper()
	network := &kfake.VirtualNetwork{}
	ports := make([]int, brokers)
	for i := range ports {
		ports[i] = 9092 + i
	}
	return &virtualCluster{newCluster(t, append(options, kfake.ListenFn(network.Listen), kfake.Ports(ports...))...), t, network}
}

func (c *virtualCluster) newTopic(partitions int) *kafkatest.Topic {
	c.t.Helper()
	return kafkatest.NewVia(c.t, c.network.DialContext, c.ListenAddrs(), partitions)
}

// seeded describes a topic of kfake.SeedTopics. The result has no API client.
func (c *virtualCluster) seeded(name string) *kafkatest.Topic {
	return &kafkatest.Topic{T: c.t, Brokers: c.ListenAddrs(), Name: name, Group: "g", Dial: c.network.DialContext}
}
