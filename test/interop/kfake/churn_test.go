package kfake

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Members join, leave and are killed while leaders move, and messages keep
// coming. Every message is handled, and no committed offset ever falls.
func TestChurn(t *testing.T) {
	t.Parallel()
	t.Run(string(builtIn), func(t *testing.T) {
		simulate(t, func(t *testing.T) { runChurn(t, builtIn, time.Second) })
	})
	// A commit of franz-go waits for a rebalance with a mutex, which would stop the simulated clock.
	t.Run(string(franzGo), func(t *testing.T) {
		t.Parallel()
		runChurn(t, franzGo, 40*time.Millisecond)
	})
}

// runChurn runs the test with a clock on which a second lasts as long as second.
func runChurn(t *testing.T, with client, second time.Duration) {
	c := newVirtualCluster(t, 3, kfake.GroupMinSessionTimeout(second))
	topic := c.newTopic(partitions)
	churn := &churn{t: t, with: with, second: second, topic: topic, handled: map[string]int{}, committed: map[[2]any]int64{}}
	c.ControlKey(int16(kmsg.OffsetCommit), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		churn.sent(request.(*kmsg.OffsetCommitRequest))
		return nil, nil, false
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var all sync.WaitGroup
	for i := range 3 {
		all.Go(func() { churn.members(ctx, 30*second<<i) })
	}
	all.Go(func() {
		for ctx.Err() == nil {
			if err := c.MoveTopicPartition(topic.Name, rand.Int32N(partitions), rand.Int32N(3)); err != nil {
				t.Error(err)
			}
			pause(ctx, 5*second)
		}
	})
	all.Go(func() { churn.sample(ctx) })
	all.Go(func() {
		defer cancel()
		assert.True(t, poll.Within(7200*second, churn.isEnough), "messages are handled and redelivered during the churn")
	})
	published := churn.publish(ctx)
	all.Wait()
	handled := len(churn.handled)

	// The last member gets what is left.
	churn.finish(published)
	churn.mu.Lock()
	defer churn.mu.Unlock()
	t.Logf("%d messages, %d of them handled during the churn, %d more than once, %d members, %d commits",
		published, handled, churn.repeated(published), churn.count, churn.commits)
}

const partitions = 6

type churn struct {
	t      *testing.T
	with   client
	second time.Duration
	topic  *kafkatest.Topic

	mu        sync.Mutex
	handled   map[string]int
	repeats   int
	count     int // members
	commits   int
	committed map[[2]any]int64 // by generation and partition
}

// isEnough reports whether the churn has had enough members, messages and redeliveries.
func (c *churn) isEnough() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count >= c.wantedMembers() && len(c.handled) >= 2000 && c.repeats > 0
}

func (c *churn) wantedMembers() int {
	if c.second < time.Second { // the test takes real time
		return testmain.Size(20, 50)
	}
	return testmain.Size(50, 200)
}

// handle simulates the database commit.
func (c *churn) handle(m *consumer.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	body := string(m.Body)
	if c.handled[body]++; c.handled[body] > 1 {
		c.repeats++
	}
}

// sent asserts that commits only increase within a generation.
func (c *churn) sent(request *kmsg.OffsetCommitRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commits++
	for _, topic := range request.Topics {
		for _, p := range topic.Partitions {
			key := [2]any{request.Generation, p.Partition}
			if last, sent := c.committed[key]; sent && p.Offset < last {
				c.t.Errorf("generation %d commits %d for partition %d after %d", request.Generation, p.Offset, p.Partition, last)
			}
			c.committed[key] = p.Offset
		}
	}
}

func (c *churn) config(wire *kafkatest.Cutter) kafka.Config {
	config := c.topic.Defaults()
	config.Dial = wire.Dial
	// The session must outlast a join, because kfake, unlike Kafka, expires a waiting member and
	// never responds to it.
	config.SessionTimeout = 45 * c.second
	config.RebalanceTimeout = 15 * c.second
	config.HeartbeatInterval = 3 * c.second
	config.CommitInterval = c.second
	config.MaxUncommitted = 50
	return config
}

// members runs members in sequence. Each leaves or is killed within limit.
func (c *churn) members(ctx context.Context, limit time.Duration) {
	for ctx.Err() == nil {
		c.mu.Lock()
		c.count++
		c.mu.Unlock()
		wire := &kafkatest.Cutter{Via: c.topic.Dial}
		source := c.with.source(c.t, c.config(wire))
		life, end := context.WithTimeout(ctx, rand.N(limit))
		if rand.IntN(2) == 0 {
			context.AfterFunc(life, wire.Kill)
		}
		if err := source.Run(life, c.serve); err != nil {
			c.t.Errorf("Run: %v", err)
		}
		end()
	}
}

// serve handles messages in batches, and settles them in any order.
func (c *churn) serve(ctx context.Context, s consumer.Stream) error {
	for {
		ms, err := s.Next(ctx, 20)
		if err != nil {
			return nil
		}
		rand.Shuffle(len(ms), func(i, j int) { ms[i], ms[j] = ms[j], ms[i] })
		for _, m := range ms {
			if rand.IntN(20) == 0 {
				pause(ctx, c.second/2)
			}
			c.handle(m)
			if err := s.Ack(ctx, m); err != nil {
				return nil
			}
		}
	}
}

func (c *churn) publish(ctx context.Context) (published int) {
	for ctx.Err() == nil {
		if err := c.topic.Publish(context.WithoutCancel(ctx), messages(published, 30)...); err != nil {
			c.t.Error(err)
		}
		published += 30
		pause(ctx, c.second)
	}
	return published
}

func messages(from, n int) []*consumer.Message {
	ms := make([]*consumer.Message, n)
	for i := range ms {
		ms[i] = &consumer.Message{Key: []byte{byte(i)}, Body: fmt.Append(nil, from+i)}
	}
	return ms
}

// sample asserts that committed offsets never decrease.
func (c *churn) sample(ctx context.Context) {
	last := [partitions]int64{}
	for ctx.Err() == nil {
		for p := range last {
			at := max(0, c.topic.Committed(p))
			if at < last[p] {
				c.t.Errorf("partition %d fell from %d to %d", p, last[p], at)
			}
			last[p] = at
		}
		pause(ctx, c.second)
	}
}

// finish lets a last member handle what is left.
func (c *churn) finish(published int) {
	// If a member is killed while it waits to join, kfake, unlike Kafka, may never expire its
	// session, and the member keeps its partitions.
	time.Sleep(c.second) // for requests that are still on their way
	require.NoError(c.t, c.topic.Evict(c.t.Context()))

	source := c.with.source(c.t, c.config(&kafkatest.Cutter{Via: c.topic.Dial}))
	ctx, stop := context.WithCancel(c.t.Context())
	done := make(chan error, 1)
	go func() { done <- source.Run(ctx, c.serveQuickly) }()
	settled := poll.Within(10*time.Minute, func() bool { return c.committedInAll() >= int64(published) })
	state := fmt.Sprintf("health: %v, lags: %v", source.Health(), lags(source))
	stop()
	require.NoError(c.t, <-done)
	require.True(c.t, settled, "the last member settles everything; %s", state)
	for i := range published {
		if c.handled[fmt.Sprint(i)] == 0 {
			c.t.Errorf("message %d is lost, of %d; %d were handled", i, published, len(c.handled))
			return
		}
	}
}

func (c *churn) committedInAll() (n int64) {
	for p := range partitions {
		n += max(0, c.topic.Committed(p))
	}
	return n
}

func (c *churn) serveQuickly(ctx context.Context, s consumer.Stream) error {
	for {
		ms, err := s.Next(ctx, 100)
		if err != nil {
			return nil
		}
		for _, m := range ms {
			c.handle(m)
		}
		if err := s.Ack(ctx, ms...); err != nil {
			return nil
		}
	}
}

func (c *churn) repeated(published int) (n int) {
	for i := range published {
		if c.handled[fmt.Sprint(i)] > 1 {
			n++
		}
	}
	return n
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
