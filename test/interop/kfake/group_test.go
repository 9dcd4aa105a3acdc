package kfake

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/describegroups"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// owns waits until each of the workers has n partitions.
func owns(t *testing.T, n int, workers ...*worker) {
	t.Helper()
	for _, w := range workers {
		poll.Until(t, fmt.Sprint(n, " partitions"), func() bool { return w.partitions() == n })
	}
}

// joinAsKafkaGo adds a member that uses kafka-go's ConsumerGroup, as the first release of the
// source does. It returns a function that waits until that member has n partitions.
func joinAsKafkaGo(t *testing.T, group string, topic *kafkatest.Topic) (has func(n int)) {
	t.Helper()
	member, err := kafkago.NewConsumerGroup(kafkago.ConsumerGroupConfig{
		ID: group, Brokers: topic.Brokers, Topics: []string{topic.Name}, HeartbeatInterval: 50 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	var partitions atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for t.Context().Err() == nil {
			if g, err := member.Next(t.Context()); err == nil {
				partitions.Store(int64(len(g.Assignments[topic.Name])))
			}
		}
		_ = member.Close()
	}()
	t.Cleanup(func() { <-done })
	return func(n int) {
		t.Helper()
		poll.Until(t, fmt.Sprint(n, " partitions for kafka-go"), func() bool { return partitions.Load() == int64(n) })
	}
}

func TestGroupLedByKafkaGo(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		shared, own := kafkatest.New(t, kafkatest.Brokers(t), 4), kafkatest.New(t, kafkatest.Brokers(t), 1)
		has := joinAsKafkaGo(t, shared.Group, shared)
		has(4)
		config := shared.Config()
		config.Topics = append(config.Topics, own.Name)
		w := with.start(t, config)
		has(2)
		owns(t, 2+1, w)
		own.Grow(3) // which the leader does not notice
		own.Send(2, "new")
		w.Want("new")
		poll.Until(t, "healthy", func() bool { return w.Source.Health() == nil })
	})
}

func TestLeadingKafkaGo(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		shared, other := kafkatest.New(t, kafkatest.Brokers(t), 4), kafkatest.New(t, kafkatest.Brokers(t), 1)
		w := with.start(t, shared.Config())
		owns(t, 4, w)
		joinAsKafkaGo(t, shared.Group, shared)(2)
		owns(t, 2, w)
		has := joinAsKafkaGo(t, shared.Group, other)
		has(1)
		other.Grow(5) // which only the leader notices
		has(5)
	})
}

func TestSmallTopicsAreShared(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		brokers := kafkatest.Brokers(t)
		config := kafkatest.New(t, brokers, 1).Config()
		for _, partitions := range []int{1, 1, 2, 1} {
			config.Topics = append(config.Topics, kafkatest.New(t, brokers, partitions).Name)
		}
		owns(t, 2, with.start(t, config), with.start(t, config), with.start(t, config))
	})
}

// Workers stop while the group waits for an unresponsive member. Sessions outlast the test, so a
// worker that failed to leave would block the group.
func TestStoppedWhileJoining(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		topic := kafkatest.New(t, kafkatest.Brokers(t), 4)
		config := topic.Config()
		config.SessionTimeout, config.RebalanceTimeout = 4*kafkatest.Limit, 4*kafkatest.Limit
		away, wire := config, &kafkatest.Cutter{}
		away.Dial = wire.Dial
		w := with.start(t, away)
		owns(t, 4, w)
		wire.Kill()
		healthSays(t, w, "refused")
		for range 2 {
			log := logOf(&config)
			joining := with.start(t, config)
			if with == builtIn {
				log.await(t, "still joining the group")
			}
			poll.Until(t, "the worker waits in the group", func() bool {
				group, err := topic.API.Transport.RoundTrip(t.Context(), topic.API.Addr, &describegroups.Request{Groups: []string{topic.Group}})
				return err == nil && len(group.(*describegroups.Response).Groups[0].Members) == 2
			})
			joining.Stop()
		}
		wire.Revive()
		owns(t, 4, w)
	})
}

// The worker stops before the first JoinGroup response, which carries its member ID.
func TestStoppedBeforeItHasAnID(t *testing.T) {
	with := onlyBuiltIn(t, ownProtocol)
	t.Parallel()
	c := newCluster(t)
	config := kafkatest.New(t, c.ListenAddrs(), 1).Config()
	config.CloseTimeout = kafkatest.Limit
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var left atomic.Bool
	c.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
		switch r := request.(type) {
		case *kmsg.JoinGroupRequest:
			cancel()
		case *kmsg.LeaveGroupRequest:
			left.Store(r.MemberID != "")
		}
		return nil, nil, false
	})
	if err := with.source(t, config).Run(ctx, nil); err != nil || !left.Load() {
		t.Errorf("Run: %v; it has left: %v", err, left.Load())
	}
}

// lateDeadline is a context whose deadline has passed but that is not canceled yet.
type lateDeadline struct{ context.Context }

func (lateDeadline) Deadline() (time.Time, bool) { return time.Now(), true }

func TestEndByDeadlineIsQuiet(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		topic := kafkatest.New(t, newCluster(t).ListenAddrs(), 1)
		topic.Send(0, "a")
		config := topic.Config()
		config.HeartbeatInterval, config.SessionTimeout = kafkatest.Limit, 4*kafkatest.Limit
		log := logOf(&config)
		ctx, cancel := context.WithTimeout(t.Context(), kafkatest.Limit)
		defer cancel()
		err := with.source(t, config).Run(lateDeadline{ctx}, func(ctx context.Context, s consumer.Stream) error {
			defer cancel()
			_, err := s.Next(ctx, 1)
			return err
		})
		if text := log.String(); err != nil || strings.Count(text, "\n") != 1 || !strings.Contains(text, "partitions assigned") {
			t.Errorf("Run: %v; want one line in the log:\n%s", err, text)
		}
	})
}
