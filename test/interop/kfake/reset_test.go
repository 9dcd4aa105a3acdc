package kfake

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
)

// With StartLast, a group that seems to have no offset skips its backlog. The offset here is zero, which is valid too.
func TestUnreadableOffsetIsNotAMissingOne(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for name, c := range map[string]struct {
			code       int16
			partitions []kmsg.OffsetFetchResponseTopicPartition
		}{
			"group error":       {kerr.CoordinatorLoadInProgress.Code, []kmsg.OffsetFetchResponseTopicPartition{{Offset: -1}}},
			"partition error":   {0, []kmsg.OffsetFetchResponseTopicPartition{{Offset: -1, ErrorCode: kerr.UnstableOffsetCommit.Code}}},
			"omitted partition": {},
		} {
			t.Run(name, func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					cluster := newVirtualCluster(t, 1)
					topic := cluster.newTopic(1)
					topic.Send(0, "waiting")
					topic.Commit(0, 0)
					cluster.ControlKey(int16(kmsg.OffsetFetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
						resp := request.ResponseKind().(*kmsg.OffsetFetchResponse)
						resp.ErrorCode = c.code
						resp.Topics = []kmsg.OffsetFetchResponseTopic{{Topic: topic.Name, Partitions: c.partitions}}
						return resp, nil, true
					})
					config := topic.Defaults()
					config.Start = kafka.StartLast
					with.start(t, config).Want("waiting")
				})
			})
		}
	})
}

// forgetEpochs makes the brokers reject each fetch that includes a leader epoch.
func (c *virtualCluster) forgetEpochs() {
	c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetch := request.(*kmsg.FetchRequest)
		if fetch.Topics[0].Partitions[0].LastFetchedEpoch < 0 {
			return nil, nil, false
		}
		resp := sentTo(-1, fetch).(*kmsg.FetchResponse)
		resp.Topics[0].Partitions[0].ErrorCode = kerr.OffsetOutOfRange.Code
		return resp, nil, true
	})
}

func TestUnknownEpochOfACommitSkipsNothing(t *testing.T) {
	with := onlyBuiltIn(t, ownProtocol)
	simulate(t, func(t *testing.T) {
		c := newVirtualCluster(t, 1)
		topic := c.newTopic(1)
		topic.Send(0, "a")
		config := topic.Defaults()
		w := with.start(t, config)
		w.Want("a")
		w.Stop()
		topic.Send(0, "b")
		c.forgetEpochs()
		require.ErrorIs(t, with.start(t, config).Failed(), kafka.ErrOffsetOutOfRange)
		config.OutOfRange = kafka.OutOfRangeFirst
		require.Equal(t, "b", string(with.start(t, config).Next().Body))
	})
}

func TestResetDoesNotCommitAnUnsettledMessage(t *testing.T) {
	with := onlyBuiltIn(t, ownProtocol)
	simulate(t, func(t *testing.T) {
		c := newVirtualCluster(t, 1)
		topic := c.newTopic(1)
		topic.Send(0, "unsettled")
		c.forgetEpochs()
		config := topic.Defaults()
		config.OutOfRange = kafka.OutOfRangeFirst
		w := with.start(t, config)
		w.Next()
		require.Equal(t, "unsettled", string(w.Next().Body))
		require.Zero(t, topic.Committed(0))
	})
}

// The broker needs that epoch to detect a truncation that happened while no member was running.
func TestFirstFetchHasTheCommittedEpoch(t *testing.T) {
	with := onlyBuiltIn(t, ownProtocol)
	simulate(t, func(t *testing.T) {
		c := newVirtualCluster(t, 1)
		topic := c.newTopic(1)
		topic.Send(0, "a")
		w := with.start(t, topic.Defaults())
		w.Want("a")
		w.Stop()
		const epoch = 7
		offset, _, metadata := topic.CommittedIn(0)
		topic.CommitIn(0, offset, epoch, metadata)
		sent := make(chan int32, 1)
		c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
			fetch := request.(*kmsg.FetchRequest)
			sent <- fetch.Topics[0].Partitions[0].LastFetchedEpoch
			return sentTo(-1, fetch), nil, true
		})
		with.start(t, topic.Defaults())
		require.EqualValues(t, epoch, <-sent)
	})
}
