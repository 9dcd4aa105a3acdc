package kfake

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// If a timed-out commit is applied after a later one, the later one is repeated.
func TestCommitOvertaken(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3)
		topic := c.newTopic(1)
		topic.Commit(0, 0)
		arrive := make(chan struct{})
		var held, again atomic.Int32
		var came atomic.Bool
		c.ControlKey(int16(kmsg.OffsetCommit), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			switch at := request.(*kmsg.OffsetCommitRequest).Topics[0].Partitions[0].Offset; {
			case at == 1 && held.Add(1) == 1:
				c.SleepControl(func() { <-arrive })
				came.Store(true)
			case at == 2 && came.Load():
				again.Add(1)
			}
			return nil, nil, false
		})
		topic.Send(0, "a", "b")
		w := with.start(t, topic.Defaults())
		both := w.Take(2)
		both[0].Ack()
		poll.Until(t, "the commit is on its way", func() bool { return held.Load() > 0 })
		both[1].Ack()
		poll.Until(t, "the later one is there", func() bool { return topic.Committed(0) == 2 })
		close(arrive)
		poll.Until(t, "the later one comes again", func() bool { return came.Load() && again.Load() > 0 })
		poll.Until(t, "and stays", func() bool { return topic.Committed(0) == 2 })
		w.Stop()
		if at := topic.Committed(0); at != 2 {
			t.Errorf("committed is %d at the end", at)
		}
	})
}

// The final commit is retried when its connection breaks, whether that was reused or is new.
func TestLastCommitOnADeadConnection(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for _, connection := range []string{"reused", "new"} {
			t.Run(connection, func(t *testing.T) {
				t.Parallel()
				c := newCluster(t)
				topic := kafkatest.New(t, c.ListenAddrs(), 1)
				topic.Send(0, "a")
				network := &kafkatest.Cutter{}
				config := topic.Config()
				config.Dial = network.Dial
				config.CommitInterval = time.Hour
				config.RequestTimeout = 5 * time.Minute
				w := with.start(t, config)
				w.Want("a")
				c.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
					return nil, errors.New("closes it"), true
				})
				if connection == "new" {
					network.Cut()
				}
				w.Stop()
				if at := topic.Committed(0); at != 1 {
					t.Errorf("committed is %d, want 1", at)
				}
			})
		}
	})
}
