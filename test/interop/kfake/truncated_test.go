package kfake

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// truncate makes the brokers report a log that diverges at the offset that the test stores in from.
func truncate(c *kfake.Cluster, with client) (from *atomic.Int64) {
	from = &atomic.Int64{}
	from.Store(1 << 40)
	if with == builtIn {
		divergeInFetches(c, from)
	} else {
		divergeInNewEpoch(c, from)
	}
	return from
}

// divergeInNewEpoch fences each fetch beyond from, until the client asks where its epoch has ended and goes back.
func divergeInNewEpoch(c *kfake.Cluster, from *atomic.Int64) {
	var fenced atomic.Bool
	c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetch := request.(*kmsg.FetchRequest)
		if fetch.Topics[0].Partitions[0].FetchOffset <= from.Load() || fenced.Swap(true) {
			return nil, nil, false
		}
		res := sentTo(-1, fetch).(*kmsg.FetchResponse)
		res.Topics[0].Partitions[0].ErrorCode = kerr.FencedLeaderEpoch.Code
		return res, nil, true
	})
	c.ControlKey(int16(kmsg.OffsetForLeaderEpoch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if !fenced.Load() {
			return nil, nil, false
		}
		asked := request.(*kmsg.OffsetForLeaderEpochRequest).Topics[0]
		res := request.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
		res.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{
			Topic: asked.Topic, Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{{EndOffset: from.Load()}},
		}}
		return res, nil, true
	})
}

// divergeInFetches reports the divergence to fetches that include a leader epoch. TestPrivateBroker verifies that Kafka
// behaves this way.
func divergeInFetches(c *kfake.Cluster, from *atomic.Int64) {
	c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetch := request.(*kmsg.FetchRequest)
		p := fetch.Topics[0].Partitions[0]
		if p.LastFetchedEpoch < 0 && p.FetchOffset >= from.Load() {
			from.Store(1 << 40) // from now on it reads the other log
		}
		if p.LastFetchedEpoch < 0 || p.FetchOffset <= from.Load() {
			return nil, nil, false
		}
		res := sentTo(-1, fetch).(*kmsg.FetchResponse)
		res.Topics[0].Partitions[0].DivergingEpoch.EndOffset = from.Load()
		return res, nil, true
	})
}

// After a truncation above the committed offset, the member resumes at the committed offset.
func TestTruncatedBeyondTheCommit(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		from := truncate(c, with)
		topic.Send(0, "a", "b", "c")
		w := with.start(t, topic.Config())
		w.Want("a")
		held := w.Take(2)
		poll.Until(t, "it is committed", func() bool { return topic.Committed(0) == 1 })
		from.Store(2)
		<-held[0].Ended
		if again := w.Next(); string(again.Body) != "b" || !again.Redelivered {
			t.Errorf("%q comes again (%v), want b", again.Body, again.Redelivered)
		}
	})
}

// A truncation below the committed offset is never skipped silently.
func TestTruncatedBelowTheCommit(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for policy, want := range map[kafka.OutOfRange]string{kafka.OutOfRangeFail: "", kafka.OutOfRangeFirst: "b", kafka.OutOfRangeLast: "d"} {
			c := newCluster(t)
			topic := kafkatest.New(t, c.ListenAddrs(), 1)
			topic.Send(0, "a", "b", "c")
			config := topic.Config()
			config.OutOfRange = policy
			w := with.start(t, config)
			w.Want("a", "b", "c")
			poll.Until(t, "it is committed", func() bool { return topic.Committed(0) == 3 })
			truncate(c, with).Store(1)
			if policy == kafka.OutOfRangeFail {
				err := w.Failed()
				if !errors.Is(err, kafka.ErrOffsetOutOfRange) || !strings.Contains(err.Error(), "has committed the offset 3, but the log diverges at 1") {
					t.Errorf("Run: %v", err)
				}
				continue
			}
			if policy == kafka.OutOfRangeLast {
				poll.Until(t, "the end is committed anew", func() bool {
					_, epoch, _ := topic.CommittedIn(0)
					return epoch < 0
				})
				topic.Send(0, "d")
			}
			if d := w.Next(); string(d.Body) != want { // its stream may have ended already
				t.Errorf("%v: %q comes, want %q", policy, d.Body, want)
			}
			w.Stop()
		}
	})
}

// A stale leader briefly reports the offset as out of range. That must not reset the offset.
func TestStaleLeaderDoesNotResetOffset(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		topic.Send(0, "a", "b", "c")
		config := topic.Defaults()
		config.OutOfRange = kafka.OutOfRangeFirst
		w := with.start(t, config)
		w.Want("a", "b", "c")
		const answers = 3        // few, because two seconds of such responses confirm the error
		var deposed atomic.Int32 // responses from the stale leader
		c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			if deposed.Add(1) > answers {
				return nil, nil, false
			}
			res := sentTo(-1, request.(*kmsg.FetchRequest)).(*kmsg.FetchResponse)
			res.Topics[0].Partitions[0].ErrorCode = kerr.OffsetOutOfRange.Code
			return res, nil, true
		})
		c.ControlKey(int16(kmsg.ListOffsets), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			asked := request.(*kmsg.ListOffsetsRequest).Topics[0]
			if deposed.Load() > answers {
				return nil, nil, false
			}
			p := kmsg.NewListOffsetsResponseTopicPartition()
			if asked.Partitions[0].Timestamp == -1 {
				p.Offset = 2
			}
			res := request.ResponseKind().(*kmsg.ListOffsetsResponse)
			res.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: asked.Topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}}
			return res, nil, true
		})
		poll.Until(t, "the new leader answers", func() bool { return deposed.Load() > answers })
		topic.Send(0, "d")
		w.Want("d")
	})
}

// The log is truncated while failing commits keep the window full. The new messages are delivered
// before their offsets are committed.
func TestTruncatedWithAFullWindow(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "a", "b", "c")
		topic.Commit(0, 0)
		var away atomic.Bool
		away.Store(true)
		c.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return nil, errors.New("away"), away.Load()
		})
		config := topic.Config()
		config.OutOfRange, config.MaxUncommitted = kafka.OutOfRangeFirst, 3
		w := with.start(t, config)
		w.Want("a", "b", "c")
		truncate(c, with).Store(1)
		poll.Until(t, "reading begins anew", func() bool {
			return slices.Equal(lags(w.Source), []int64{2})
		})
		away.Store(false)
		again := w.Next()
		if string(again.Body) != "b" {
			t.Errorf("%q comes, want b", again.Body)
		}
		if at := topic.Committed(0); at > 1 {
			t.Errorf("%d is committed, and b is at 1 and not settled", at)
		}
	})
}

// The log is truncated while a commit is in flight. The lower offset must be committed after it, or
// a restart would skip the messages in between.
func TestTruncatedDuringACommit(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		topic.Send(0, "a", "b", "c")
		topic.Commit(0, 0)
		underWay, goOn := make(chan struct{}), make(chan struct{})
		var once sync.Once
		c.ControlKey(int16(kmsg.OffsetCommit), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			if request.(*kmsg.OffsetCommitRequest).Topics[0].Partitions[0].Offset == 3 {
				once.Do(func() {
					close(underWay)
					c.SleepControl(func() { <-goOn })
				})
			}
			return nil, nil, false
		})
		config := topic.Defaults()
		config.OutOfRange = kafka.OutOfRangeFirst
		w := with.start(t, config)
		w.Want("a", "b", "c")
		<-underWay
		truncate(c.Cluster, with).Store(1)
		time.AfterFunc(requestTimeout/2, func() { close(goOn) }) // long enough to detect the truncation
		if again := w.Next(); string(again.Body) != "b" {
			t.Errorf("%q comes, want b", again.Body)
		}
		poll.Until(t, "the offset of b is committed", func() bool { return topic.Committed(0) == 1 })
	})
}
