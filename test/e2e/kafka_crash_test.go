package e2e

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// of configures a worker process to read the topic.
func (s childSpec) of(topic *kafkatest.Topic) childSpec {
	s.KafkaBrokers, s.Group, s.Topic = topic.Brokers, topic.Group, topic.Name
	return s
}

// The process is killed while one message is in its handler and later ones are settled. That message
// is redelivered, and none takes effect twice.
//
// Guarantee: I6.
func TestKafkaKilledWithAGap(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	all := ids("m", 10)
	topic.Send(0, all...)
	first := fx.startChild(childSpec{Workers: 4, HoldID: all[3]}.of(topic))
	require.Equal(t, "begun "+all[3], first.next())
	poll.Until(t, "all others have taken effect", func() bool { return fx.effects() == len(all)-1 })
	committed := func() int64 {
		offset := topic.Committed(0)
		require.LessOrEqual(t, offset, int64(3), "the offset of a message that is not settled is committed")
		return offset
	}
	poll.Until(t, "what stands in front of it is committed", func() bool { return committed() == 3 })
	topic.Send(0, "another") // whose effect is there only after further commits
	poll.Until(t, "another has taken effect", func() bool { committed(); return fx.effects() == len(all) })
	first.Kill()
	require.EqualValues(t, 3, committed())

	second := fx.startChild(childSpec{Workers: 4}.of(topic))
	poll.Until(t, "all of it is committed", func() bool { return topic.Committed(0) == int64(len(all))+1 })
	fx.requireEffects(append(all, "another")...)
	second.Signal(syscall.SIGTERM)
	require.Zero(t, second.ExitCode())
}

// Crash detection covers messages that may have been delivered before the partition was assigned. Without
// checkpoints, that is every message. test/interop/poison has the crash loops of a runner with checkpoints.
func TestCrashLoopKafka(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	all := ids("m", 200)
	topic.Send(0, all...)
	poison := all[100]
	spec := childSpec{Workers: 3, Poison: poison, CrashLimit: 2, NoRewind: true}.of(topic)
	for range spec.CrashLimit { // the first messages after an assignment count from their first attempt on
		c := fx.startChild(spec)
		require.Equal(t, exitPoisoned, c.ExitCode())
	}
	last := fx.startChild(spec)
	poll.Until(t, "all but one have taken effect", func() bool { return fx.effects() == len(all)-1 && fx.setAside() == 1 })
	require.Equal(t, poison+" crash", fx.setAsideMessage())
	poll.Until(t, "all of it is committed", func() bool { return topic.Committed(0) == int64(len(all)) })
	last.Signal(syscall.SIGTERM)
	require.Zero(t, last.ExitCode())
	require.Zero(t, fx.db.Int(t, "select count(*) from %s.begun_attempts"))
}
