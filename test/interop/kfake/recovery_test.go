package kfake

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestNewLeaderEndsBackoff(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		o := newBrokerOutage(t)
		o.Send(0, "a")
		o.Kill()
		config := o.Config()
		config.Dial, config.Backoff = o.dial, consumer.Backoff{Min: time.Hour}
		w := with.start(t, config)
		healthSays(t, w, with.says(o.Name+"/0", "refused"))
		require.NoError(t, o.cluster.MoveTopicPartition(o.Name, 0, o.cluster.CoordinatorFor(o.Group)))
		w.Want("a")
	})
}

func TestNewCoordinatorEndsBackoff(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		topic := newVirtualCluster(t, 3).newTopic(1)
		topic.Send(0, "a")
		config, network := topic.Defaults(), &kafkatest.Cutter{Via: topic.Dial}
		config.Dial, config.Backoff = network.Dial, consumer.Backoff{Min: time.Hour}
		log := logOf(&config)
		network.Kill()
		w := with.start(t, config)
		log.await(t, with.says("not a member", "refused"))
		network.Revive()
		w.Want("a")
	})
}

// A leader that is cut off from its cluster keeps responding, with neither records nor an error.
func TestIdlePartitionLeavesFormerLeader(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 2)
		topic := c.newTopic(1)
		require.NoError(t, c.MoveTopicPartition(topic.Name, 0, 0))
		var polls atomic.Int32
		c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			if c.CurrentNode() != 0 {
				return nil, nil, false
			}
			polls.Add(1)
			c.SleepControl(func() { time.Sleep(500 * time.Millisecond) }) // the long poll
			asked, resp := request.(*kmsg.FetchRequest).Topics[0], request.ResponseKind().(*kmsg.FetchResponse)
			resp.Topics = []kmsg.FetchResponseTopic{{
				Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()},
			}}
			return resp, nil, true
		})
		topic.Send(0, "a")
		w := with.start(t, topic.Defaults())
		poll.Until(t, "the partition is idle", func() bool { return polls.Load() > 2 })
		require.NoError(t, c.MoveTopicPartition(topic.Name, 0, 1))
		w.Want("a")
	})
}

// A broker that is cut off from its cluster also keeps serving old metadata.
func TestWatchAsksEveryBroker(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t, kfake.NumBrokers(2))
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "a")
		config := topic.Config()
		config.WatchInterval = 20 * time.Millisecond
		with.start(t, config).Want("a")
		var asked [2]atomic.Bool
		c.ControlKey(int16(kmsg.Metadata), func(request kmsg.Request) (kmsg.Response, error, bool) {
			if request.GetVersion() > 8 { // the test's own client sends version 8
				asked[c.CurrentNode()].Store(true)
			}
			return nil, nil, false
		})
		poll.Until(t, "both brokers are asked", func() bool { return asked[0].Load() && asked[1].Load() })
	})
}

func TestLagGrowsWhileBufferIsFull(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		topic := kafkatest.New(t, newCluster(t).ListenAddrs(), 1)
		config := topic.Config()
		config.FetchBytes, config.MaxUncommitted, config.WatchInterval = 1, 1, 20*time.Millisecond
		w := with.start(t, config)
		for sent := range int64(8) {
			topic.Send(0, "a")
			poll.Equal(t, "the lag includes the new message", []int64{sent + 1}, func() []int64 { return lags(w.Source) })
		}
	})
}
