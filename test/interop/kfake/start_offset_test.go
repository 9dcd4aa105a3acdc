package kfake

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Messages written while the commit of the start offset fails are not skipped.
func TestStartLastUncommitted(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "before")
		fence := newFence(c)
		fence.up.Store(true)
		config := topic.Config()
		config.Start = kafka.StartLast
		w := with.start(t, config)
		poll.Until(t, "the beginning cannot be committed", func() bool { return fence.refused.Load() > 0 })
		topic.Send(0, "meanwhile")
		before := fence.refused.Load()
		poll.Until(t, "nor later", func() bool { return fence.refused.Load() > before+2 })
		fence.up.Store(false)
		w.Want("meanwhile")
	})
}

// The group rebalances before a reset offset is committed. Messages written meanwhile are not skipped.
func TestOutOfRangeLastUncommitted(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		c := newCluster(t)
		topic := kafkatest.New(t, c.ListenAddrs(), 1)
		topic.Send(0, "0", "1", "2")
		topic.Commit(0, 1)
		deleteUpTo(t, topic, 2)
		fence := newFence(c)
		fence.up.Store(true)
		config := topic.Config()
		config.OutOfRange = kafka.OutOfRangeLast
		w := with.start(t, config)
		poll.Until(t, "the beginning cannot be committed", func() bool { return fence.refused.Load() > 0 })
		topic.Send(0, "meanwhile")
		topic.Grow(2) // which makes the group rebalance
		poll.Until(t, "the next generation", func() bool { return w.partitions() == 2 })
		before := fence.refused.Load()
		poll.Until(t, "nor in that one", func() bool { return fence.refused.Load() > before+4 })
		fence.up.Store(false)
		topic.Send(0, "after")
		w.Want("meanwhile", "after")
	})
}

// StartLast does not skip a transaction that is open at the start and commits later.
func TestStartLastInATransaction(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		onBoth(t, func(t *testing.T, brokers []string) {
			for uncommitted, want := range map[bool]string{false: "open", true: "after"} {
				topic := kafkatest.New(t, brokers, 1)
				topic.Send(0, "before")
				p := newProducer(t, topic, "")
				p.begin()
				p.write("open")
				config := topic.Config()
				config.Start, config.ReadUncommitted = kafka.StartLast, uncommitted
				w := with.start(t, config)
				poll.Until(t, "the beginning is committed", func() bool { return topic.Committed(0) > 0 })
				p.finish(kgo.TryCommit)
				topic.Send(0, "after")
				w.Want(want)
				w.Stop()
			}
		})
	})
}
