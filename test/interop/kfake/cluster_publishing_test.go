//go:build unix && cluster

package kfake

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// TestClusterPublishing runs trials on three real brokers for ACKAFTER_PUBLISHING, which is a duration.
func TestClusterPublishing(t *testing.T) {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("ACKAFTER_PUBLISHING"), "20s"))
	require.NoError(t, err)
	c, err := servers.StartKafkaCluster(t.Context(), t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	admin, err := kgo.NewClient(kgo.SeedBrokers(c.Plain...))
	require.NoError(t, err)
	defer admin.Close()
	transport := &kafkago.Transport{}
	defer transport.CloseIdleConnections()
	api := &kafkago.Client{Addr: kafkago.TCP(c.Plain...), Transport: transport}

	end := time.Now().Add(duration)
	for seed := uint64(0); time.Now().Before(end) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			topic := &kafkatest.Topic{T: t, Brokers: c.Plain, Name: fmt.Sprint("trial", seed), API: api, Dial: new(net.Dialer).DialContext}
			require.NoError(t, c.CreateTopic(t.Context(), topic.Name, trialPartitions, len(c.Nodes)))
			topic.Configure("max.message.bytes", fmt.Sprint(trialMaxBatch))
			moved := 0
			runTrial(topic, seed, func() { moved += moveLeaders(t, admin, topic.Name, len(c.Nodes)) })
			t.Logf("%d leaders have moved", moved)
		})
	}
}

// moveLeaders shuffles each partition's replicas, elects the first, and returns how many leaders have changed.
func moveLeaders(t *testing.T, admin *kgo.Client, topic string, nodes int) (moved int) {
	reassigned := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	elected := kmsg.ElectLeadersRequestTopic{Topic: topic}
	for p := range int32(trialPartitions) {
		var replicas []int32
		for _, id := range rand.Perm(nodes) {
			replicas = append(replicas, int32(id))
		}
		reassigned.Partitions = append(reassigned.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p, Replicas: replicas})
		elected.Partitions = append(elected.Partitions, p)
	}
	reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	reassign.Topics = append(reassign.Topics, reassigned)
	_, err := reassign.RequestWith(t.Context(), admin)
	assert.NoError(t, err)
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Topics = append(elect.Topics, elected)
	resp, err := elect.RequestWith(t.Context(), admin)
	if !assert.NoError(t, err) {
		return 0
	}
	for _, result := range resp.Topics {
		for _, p := range result.Partitions {
			if kerr.ErrorForCode(p.ErrorCode) == nil {
				moved++
			}
		}
	}
	return moved
}
