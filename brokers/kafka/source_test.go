package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// If offset 5 is settled before 3 and the process dies, 3 is redelivered.
func TestKilledWithAGap(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Send(0, "0", "1", "2", "3", "4", "5", "6")
	wire := &kafkatest.Cutter{}
	config := topic.Config()
	config.Dial, config.CloseTimeout = wire.Dial, 50*time.Millisecond
	config.SessionTimeout = kafkatest.Limit
	w := kafkatest.Start(t, config)
	for _, d := range w.Take(7) {
		if d.Raw.(*kafka.Record).Offset != 3 {
			d.Ack()
		}
	}
	poll.Until(t, "what is below the gap is committed", func() bool { return topic.Committed(0) >= 3 })
	if at := topic.Committed(0); at != 3 {
		t.Fatalf("committed is %d, and 3 is not settled", at)
	}
	wire.Kill()
	w.Stop()
	if err := topic.Evict(t.Context()); err != nil { // instead of waiting for the session to expire
		t.Fatal(err)
	}
	kafkatest.Start(t, topic.Config()).Want("3", "4", "5", "6")
}

// Stopping commits settled messages without waiting for CommitInterval.
func TestStopCommits(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Send(0, "0", "1", "2")
	config := topic.Config()
	config.CommitInterval = time.Hour
	w := kafkatest.Start(t, config)
	w.Want("0", "1", "2")
	w.Stop()
	if at := topic.Committed(0); at != 3 {
		t.Errorf("committed is %d, want 3", at)
	}
}

// When a partition is reassigned, messages settled in time are committed, the rest go to the new
// owner, and late acknowledgements have no effect.
func TestPartitionMoves(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 2)
	for partition := range 2 {
		topic.Send(partition, "a", "b", "c")
	}
	sampler := newSampler(t, topic, 2)
	first := kafkatest.Start(t, topic.Config())
	held := first.Take(6)
	for _, d := range held {
		if string(d.Body) == "a" {
			d.Ack()
		}
	}
	second := kafkatest.Start(t, topic.Config())
	d := second.Next()
	if string(d.Body) != "b" {
		t.Errorf("the new owner begins with %q, want what was not settled", d.Body)
	}
	for _, old := range held { // the serve of kafkatest has returned
		if err := old.Stream.Ack(t.Context(), old.Message); err == nil {
			t.Errorf("%s was acknowledged after its stream had ended", old.Position)
		}
	}
	d.Ack()
	second.Want("c")
	first.Want("b", "c")
	for partition := range 2 {
		poll.Until(t, "all is committed", func() bool { return topic.Committed(partition) == 3 })
	}
	sampler.stop()
}

// sampler asserts that committed offsets never decrease.
type sampler struct {
	t      *testing.T
	cancel context.CancelFunc
	done   chan struct{}
}

func newSampler(t *testing.T, topic *kafkatest.Topic, partitions int) *sampler {
	ctx, cancel := context.WithCancel(t.Context())
	s := &sampler{t: t, cancel: cancel, done: make(chan struct{})}
	last := slices.Repeat([]int64{-1}, partitions)
	go func() {
		defer close(s.done)
		for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
			for partition := range last {
				at := topic.Committed(partition)
				if at < last[partition] {
					t.Errorf("the committed offset of %d fell from %d to %d", partition, last[partition], at)
				}
				last[partition] = at
			}
		}
	}()
	t.Cleanup(s.stop)
	return s
}

func (s *sampler) stop() {
	s.cancel()
	<-s.done
}

// A member whose handler exceeds the rebalance timeout is evicted and rejoins. Its late
// acknowledgement has no effect.
func TestSlowerThanTheRebalance(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Send(0, "a", "b")
	sampler := newSampler(t, topic, 1)
	config := topic.Config()
	config.RebalanceTimeout = time.Second
	config.SessionTimeout = 2 * kafkatest.Limit // must not cause the eviction
	slow, err := kafka.New(config)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	begun, finish, again, done := make(chan struct{}), make(chan struct{}), make(chan struct{}, 1), make(chan error, 1)
	first := true
	go func() {
		done <- slow.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
			if !first {
				select {
				case again <- struct{}{}:
				default: // already signaled
				}
				<-ctx.Done()
				return nil
			}
			first = false
			ms, err := s.Next(ctx, 1)
			if err != nil {
				return err
			}
			close(begun)
			<-finish // ignores ctx
			_ = s.Ack(context.Background(), ms...)
			return nil
		})
	}()
	<-begun
	quick := kafkatest.Start(t, config)
	quick.Want("a", "b")
	poll.Until(t, "all is committed", func() bool { return topic.Committed(0) == 2 })
	close(finish)
	poll.Until(t, "both are members, so the slow one has tried its last commit", func() bool { return members(topic) == 2 })
	quick.Stop()
	select {
	case <-again:
	case <-time.After(kafkatest.Limit):
		t.Error("it does not join again")
	}
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Run: %v", err)
	}
	sampler.stop()
	if at := topic.Committed(0); at != 2 {
		t.Errorf("committed is %d at the end, want 2", at)
	}
}

func TestNewPartitions(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	w := kafkatest.Start(t, topic.Config())
	topic.Send(0, "a")
	w.Want("a")
	topic.Grow(3)
	topic.Send(2, "b")
	w.Want("b")
}

// The committed offset is beyond the end of the log, as when the topic was
// deleted and created again, and the group's offsets were kept.
func TestOutOfRange(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policy kafka.OutOfRange
		want   string
	}{
		"fail": {kafka.OutOfRangeFail, ""}, "first": {kafka.OutOfRangeFirst, "new"}, "last": {kafka.OutOfRangeLast, "next"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
			topic.Send(0, "new")
			topic.Commit(0, 3)
			config := topic.Config()
			config.OutOfRange = c.policy
			w := kafkatest.Start(t, config)
			if c.policy == kafka.OutOfRangeFail {
				err := w.Failed()
				if !errors.Is(err, kafka.ErrOffsetOutOfRange) || errors.Is(err, consumer.ErrOutage) {
					t.Errorf("errors.Is does not tell: %v", err)
				}
				wantText(t, err, topic.Name+"/0", "has committed the offset 3", "holds 0 to 1", "deleted and created again", "Config.OutOfRange to OutOfRangeFirst")
				return
			}
			if c.policy == kafka.OutOfRangeLast {
				poll.Until(t, "the end is committed", func() bool { return topic.Committed(0) == 1 })
				topic.Send(0, "next")
			}
			w.Want(c.want)
		})
	}
}

func TestCloseWhileIdle(t *testing.T) {
	topic := kafkatest.New(t, kafkatest.Brokers(t), 3)
	config := topic.Config()
	config.FetchWait, config.HeartbeatInterval = 20*time.Second, 20*time.Second
	config.SessionTimeout, config.CloseTimeout = time.Minute, time.Minute
	w := kafkatest.Start(t, config)
	for partition := range 3 {
		topic.Send(partition, fmt.Sprint(partition))
	}
	for range 3 {
		w.Next().Ack()
	}
	poll.Until(t, "all is committed", func() bool { return topic.Committed(0) == 1 })
	began := time.Now()
	w.Stop()
	if took := time.Since(began); took > config.FetchWait/2 {
		t.Errorf("it took %v to stop", took)
	}
	if n := members(topic); n != 0 {
		t.Errorf("the group still has %d members", n)
	}
}

// A standby member takes over a partition without backoff.
func TestStandbyTakesOverAtOnce(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	config := topic.Config()
	config.Backoff = consumer.Backoff{Min: time.Hour, Max: time.Hour}
	owner, standby := kafkatest.Start(t, config), kafkatest.Start(t, config)
	poll.Until(t, "one of two members has the partition", func() bool {
		if len(standby.Source.Partitions()) == 1 {
			owner, standby = standby, owner
		}
		return members(topic) == 2 && len(owner.Source.Partitions()) == 1 && standby.Source.Health() == nil
	})
	owner.Stop()
	topic.Send(0, "0")
	standby.Want("0")
}

// members returns how many members the group has.
func members(topic *kafkatest.Topic) int {
	topic.T.Helper()
	found, err := topic.API.DescribeGroups(topic.T.Context(), &kafkago.DescribeGroupsRequest{GroupIDs: []string{topic.Group}})
	if err != nil {
		topic.T.Fatal(err)
	}
	return len(found.Groups[0].Members)
}

// Messages that a previous owner may have received are marked as redelivered, and no others. That
// includes a group without commits, which may have lost them.
func TestRedelivered(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Send(0, "a", "b", "c", "d", "e", "f", "g", "h")
	config := topic.Config()
	config.MaxUncommitted = 3
	w := kafkatest.Start(t, config)
	for _, want := range []bool{true, true, true, false} {
		d := w.Next()
		if d.Redelivered != want {
			t.Errorf("Redelivered of %s is %v, and the group has no commits", d.Position, d.Redelivered)
		}
		d.Ack()
	}
	w.Stop()
	w = kafkatest.Start(t, config)
	for _, want := range []bool{true, true, true, false} {
		d := w.Next()
		if d.Redelivered != want {
			t.Errorf("Redelivered of %s is %v", d.Position, d.Redelivered)
		}
		d.Ack()
	}
}

// A partition without a backlog has nothing that may have been delivered before.
func TestNewMessagesAreNotMarkedRedelivered(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Send(0, "old")
	w := kafkatest.Start(t, topic.Config())
	for _, next := range []string{"new", "newer", ""} {
		d := w.Next()
		if old := string(d.Body) == "old"; d.Redelivered != old {
			t.Errorf("Redelivered of %q is %v", d.Body, d.Redelivered)
		}
		d.Ack()
		topic.Send(0, next)
	}
}
