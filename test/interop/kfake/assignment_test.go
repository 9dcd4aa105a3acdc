package kfake

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// After one of two topics is deleted and the group rebalances, the other is still read, and Health
// names the missing one.
func TestOneTopicDeleted(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		onBoth(t, func(t *testing.T, brokers []string) {
			stays, goes := kafkatest.New(t, brokers, 2), kafkatest.New(t, brokers, 2)
			config := stays.Config()
			config.Topics = []string{stays.Name, goes.Name}
			w := with.start(t, config)
			stays.Send(0, "before")
			w.Want("before")
			other := with.start(t, config)
			poll.Until(t, "two members", func() bool { return other.partitions() == 2 })
			_, err := goes.API.DeleteTopics(t.Context(), &kafkago.DeleteTopicsRequest{Topics: []string{goes.Name}})
			if err != nil {
				t.Fatal(err)
			}
			other.Stop()
			stays.Send(0, "after")
			if d := w.Next(); string(d.Body) != "after" { // a rebalance may have ended its stream already
				t.Errorf("%q comes, want after", d.Body)
			}
			poll.Until(t, "Health says what is missing", func() bool {
				err := w.Source.Health()
				return (errors.Is(err, kafkago.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicOrPartition)) && strings.Contains(err.Error(), goes.Name)
			})
		})
	})
}

// withIDs is the first version of the metadata request that only the source itself sends.
const withIDs = 10

// A new partition is read even if the leader assigned from stale metadata.
func TestNewPartitionUnknownToABroker(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		client, err := kgo.NewClient(kgo.SeedBrokers(topic.Brokers...))
		if err != nil {
			t.Fatal(err)
		}
		ask := kmsg.NewPtrMetadataRequest()
		ask.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(topic.Name)}}
		old, err := ask.RequestWith(t.Context(), client)
		if err != nil {
			t.Fatal(err)
		}
		client.Close() // it would ask again
		topic.Send(0, "old")
		w := with.start(t, topic.Config())
		w.Want("old")
		var joins, behind atomic.Int32
		c.ControlKey(int16(kmsg.JoinGroup), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			joins.Add(1)
			return nil, nil, false
		})
		c.ControlKey(int16(kmsg.Metadata), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			version := request.GetVersion()
			if version < withIDs || joins.Load() == 0 || behind.Add(1) > 1 {
				return nil, nil, false
			}
			res := *old
			res.SetVersion(version)
			return &res, nil, true
		})
		topic.Grow(2)
		topic.Send(1, "new")
		w.Want("new")
		if with == builtIn && joins.Load() < 2 { // franz-go assigns from metadata that it has read before
			t.Error("the partitions were divided once")
		}
	})
}

// A new topic is read even if the leader assigned from brokers that did not know it yet.
func TestNewTopicUnknownToABroker(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		topic.Send(0, "a")
		var looked, divided atomic.Bool
		c.ControlKey(int16(kmsg.SyncGroup), func(kmsg.Request) (kmsg.Response, error, bool) {
			divided.Store(true)
			return nil, nil, false
		})
		c.ControlKey(int16(kmsg.Metadata), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			version := request.GetVersion()
			if version >= withIDs && !looked.Swap(true) {
				c.SleepControl(func() { pause(t.Context(), 300*time.Millisecond) })
				return nil, nil, false
			}
			if divided.Load() || version < withIDs {
				return nil, nil, false
			}
			unknown := kmsg.NewMetadataResponseTopic()
			unknown.Topic, unknown.ErrorCode = &topic.Name, kerr.UnknownTopicOrPartition.Code
			res := request.ResponseKind().(*kmsg.MetadataResponse)
			res.Topics = append(res.Topics, unknown)
			return res, nil, true
		})
		with.start(t, topic.Defaults()).Want("a")
	})
}
