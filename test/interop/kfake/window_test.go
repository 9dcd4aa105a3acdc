package kfake

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Redelivered stays accurate in a log with gaps, because MaxUncommitted counts messages.
func TestRedeliveredWithGaps(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		onBoth(t, func(t *testing.T, brokers []string) {
			topic := kafkatest.New(t, brokers, 1)
			p := newProducer(t, topic, "")
			for i := range 8 {
				p.begin()
				p.write(fmt.Sprint(i)) // at 2*i, and the end of the transaction behind it
				p.finish(kgo.TryCommit)
			}
			config := topic.Config()
			config.MaxUncommitted = 5
			w := with.start(t, config)
			w.Take(5) // and no more: the window is full
			w.Stop()
			w = with.start(t, config)
			for i := range 8 {
				d := w.Next()
				if d.Redelivered != (i < 5) {
					t.Errorf("Redelivered of %s is %v", d.Position, d.Redelivered)
				}
				d.Ack()
			}
		})
	})
}

// Settled but uncommitted messages count toward the window, and trigger an early commit.
func TestWindowCountsFromTheCommit(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		bodies := make([]string, 20)
		for i := range bodies {
			bodies[i] = fmt.Sprint(i)
		}
		topic.Send(0, bodies...)
		topic.Commit(0, 0)
		fence := newFence(c)
		fence.up.Store(true)
		config := topic.Config()
		config.MaxUncommitted, config.CommitInterval = 4, time.Hour
		w := with.start(t, config)
		w.Want(bodies[:4]...)
		poll.Until(t, "commits are refused", func() bool { return fence.refused.Load() > 0 })
		require.Equal(t, []int64{16}, lags(w.Source), "the partition waits at 4")
		require.Zero(t, topic.Committed(0))
		w.Stop()
		fence.up.Store(false)
		w = with.start(t, config)
		w.Want(bodies...)
		poll.Until(t, "nearly all is committed without the interval", func() bool { return topic.Committed(0) >= 16 })
	})
}

// A commit that the window waits for fails, and is tried again before the
// interval has passed.
func TestWindowWaitsForACommitThatFails(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "a", "b", "c")
		topic.Commit(0, 0)
		var sent atomic.Int32
		c.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			if sent.Add(1) <= 3 {
				return nil, errors.New("away"), true
			}
			return nil, nil, false
		})
		config := topic.Config()
		config.MaxUncommitted, config.CommitInterval = 2, time.Hour
		with.start(t, config).Want("a", "b", "c")
	})
}

// Failed commits are retried with Config.Backoff, not on every acknowledgement.
func TestFailingCommitsBackOff(t *testing.T) {
	with := onlyBuiltIn(t, noSuchSetting)
	simulate(t, func(t *testing.T) {
		const window = 400
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		bodies := make([]string, window)
		topic.Send(0, bodies...)
		topic.Commit(0, 0)
		fence := newFence(c.Cluster)
		fence.up.Store(true)
		config := topic.Defaults()
		config.MaxUncommitted, config.CommitInterval = window, time.Hour
		config.Backoff.Min, config.Backoff.Max = 200*time.Millisecond, 200*time.Millisecond
		w := with.start(t, config)
		began := time.Now()
		for _, body := range bodies {
			w.Want(body)
			time.Sleep(time.Millisecond) // the handler
		}
		limit := 2 + int32(time.Since(began)/(config.Backoff.Min/2))
		if n := fence.refused.Load(); n > limit {
			t.Errorf("%d commits were tried within %v, want %d at most", n, time.Since(began), limit)
		}
		// A commit that is under way may lack the last message, which would then wait for CommitInterval.
		before := fence.refused.Load()
		poll.Until(t, "another try", func() bool { return fence.refused.Load() > before })
		fence.up.Store(false)
		poll.Until(t, "all is committed", func() bool { return topic.Committed(0) == window })
	})
}
