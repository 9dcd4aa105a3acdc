package kfake

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The replica never gets the message, and reports no error. The leader names it only once.
func TestSourceLeavesAReplicaThatIsCutOff(t *testing.T) {
	const leader, replica, rack = 0, 1, "here"
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 2)
		topic := c.newTopic(2)
		require.NoError(t, c.MoveTopicPartition(topic.Name, 0, leader))
		require.NoError(t, c.MoveTopicPartition(topic.Name, 1, replica)) // or franz-go would not know that broker
		c.SetFollowers(topic.Name, 0, []int32{replica})
		var replicaAsked atomic.Bool
		c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			fetch := request.(*kmsg.FetchRequest)
			switch {
			case c.CurrentNode() == replica:
				if asksForFirstPartition(fetch) {
					replicaAsked.Store(true)
				}
				c.SleepControl(func() { time.Sleep(500 * time.Millisecond) })
				return sentTo(-1, fetch), nil, true
			case !replicaAsked.Load():
				return sentTo(replica, fetch), nil, true
			}
			return nil, nil, false
		})
		config := topic.Defaults()
		config.Rack = rack
		w := with.start(t, config)
		poll.Until(t, "the replica is asked", replicaAsked.Load)
		topic.Send(0, "only on the leader")
		w.Want("only on the leader")
	})
}

func asksForFirstPartition(fetch *kmsg.FetchRequest) bool {
	isFirst := func(p kmsg.FetchRequestTopicPartition) bool { return p.Partition == 0 }
	return len(fetch.Topics) > 0 && slices.ContainsFunc(fetch.Topics[0].Partitions, isFirst)
}

// A throttling broker does not read the connection, so a request would time out and be stored twice.
func TestPublisherWaitsWhileItIsThrottled(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const throttle = 3 * requestTimeout
		c := newVirtualCluster(t, 1)
		topic := c.newTopic(1)
		requests := make(chan time.Time, 100)
		c.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			requests <- time.Now()
			sent := request.(*kmsg.ProduceRequest).Topics[0]
			response := request.ResponseKind().(*kmsg.ProduceResponse)
			response.ThrottleMillis = int32(throttle.Milliseconds())
			response.Topics = []kmsg.ProduceResponseTopic{{
				Topic: sent.Topic, TopicID: sent.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{kmsg.NewProduceResponseTopicPartition()},
			}}
			return response, nil, true
		})
		p, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: topic.Brokers, Dial: topic.Dial})
		require.NoError(t, err)
		defer p.Close()
		for range 2 {
			require.Nil(t, p.Publish(t.Context(), []*consumer.Message{{Topic: topic.Name}}))
		}
		require.Len(t, requests, 2)
		first := <-requests
		second := <-requests
		require.GreaterOrEqual(t, second.Sub(first), throttle)
	})
}
