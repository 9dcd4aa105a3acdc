package kfake

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// A starting partition commits for all partitions. One whose offset is rejected in that commit is
// retried before CommitInterval.
func TestRefusedWhileAnotherPartitionBegins(t *testing.T) {
	with := onlyBuiltIn(t, ownProtocol)
	t.Parallel()
	c := newCluster(t)
	topic := kafkatest.New(t, c.ListenAddrs(), 2)
	topic.Commit(0, 0)
	topic.Send(0, "first")
	var begins atomic.Bool
	var refused atomic.Int32
	c.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, errors.New("away"), !begins.Load()
	})
	c.ControlKey(int16(kmsg.OffsetCommit), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if refused.Add(1) > 1 {
			return nil, nil, false
		}
		res := request.ResponseKind().(*kmsg.OffsetCommitResponse)
		for _, rt := range request.(*kmsg.OffsetCommitRequest).Topics {
			t := kmsg.NewOffsetCommitResponseTopic()
			t.Topic, t.TopicID = rt.Topic, rt.TopicID
			for _, rp := range rt.Partitions {
				p := kmsg.NewOffsetCommitResponseTopicPartition()
				if p.Partition = rp.Partition; p.Partition == 0 {
					p.ErrorCode = kerr.CoordinatorLoadInProgress.Code
				}
				t.Partitions = append(t.Partitions, p)
			}
			res.Topics = append(res.Topics, t)
		}
		return res, nil, true
	})
	config := topic.Config()
	config.MaxUncommitted, config.CommitInterval = 4, time.Hour
	w := with.start(t, config)
	w.Want("first")
	begins.Store(true)
	poll.Until(t, "the other partition commits", func() bool { return refused.Load() > 0 })
	bodies := make([]string, 8)
	for i := range bodies {
		bodies[i] = fmt.Sprint(i)
	}
	topic.Send(0, bodies...)
	w.Want(bodies...)
}
