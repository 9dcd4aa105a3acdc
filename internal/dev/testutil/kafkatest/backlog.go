package kafkatest

import (
	"context"
	"crypto/rand"
	"log/slog"
	"math"
	"runtime"
	"sync"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
)

// LargeMessage is the size of the messages of WriteLarge.
const LargeMessage = 512 << 10

// WriteLarge writes each messages to each of the first partitions, one per batch. The first
// randomBytes of a body are random, and the rest are zeros.
func (c *Topic) WriteLarge(partitions, each int, codec kafkago.Compression, randomBytes int) {
	body := make([]byte, LargeMessage)
	_, _ = rand.Read(body[:randomBytes]) // never fails
	for partition := range partitions {
		for range each {
			c.Write(partition, codec, kafkago.Message{Value: body})
		}
	}
}

// positionInbox records the positions of the messages that it processes.
type positionInbox struct {
	stubinbox.Empty[struct{}]

	measureAt int // after this many messages, Process waits for measured
	measured  chan struct{}

	mu        sync.Mutex
	positions map[string]bool
}

// Session implements consumer.Inbox.
func (in *positionInbox) Session(subscriber string) stubinbox.Session[struct{}] {
	return stubinbox.PerCall(subscriber, in.Process)
}

func (in *positionInbox) Process(ctx context.Context, _ string, ms []*consumer.Message,
	apply func(context.Context, struct{}, []*consumer.Message) error) ([]consumer.Verdict, error) {
	if in.count() >= in.measureAt {
		select {
		case <-in.measured:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.positions[ms[0].Position] = true
	return []consumer.Verdict{consumer.Processed}, apply(ctx, struct{}{}, ms)
}

func (in *positionInbox) count() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.positions)
}

// Backlog describes the messages that wait for a source.
type Backlog struct {
	Partitions, Messages int
	BufferBytes          int           // of the runner
	Pause                time.Duration // how long the runner is paused once every partition has delivered
	Expected             int           // the most that the heap should grow
}

// HeapDuringPause runs a paused runner on source, which lets every buffer fill. It returns by how
// many bytes the live heap grew, after checking that all messages are handled after Resume.
// The test must not be parallel.
func HeapDuringPause(t *testing.T, source consumer.Source, b Backlog) int {
	t.Helper()
	in := &positionInbox{measureAt: b.Messages * 2 / 3, measured: make(chan struct{}), positions: map[string]bool{}}
	runner, err := consumer.New(consumer.Config[struct{}]{
		Subscriber: "billing", Source: source, Inbox: in, Unordered: true, MessageID: consumer.PositionID, BufferBytes: b.BufferBytes,
		Handler: consumer.HandlerFunc[struct{}](func(context.Context, struct{}, *consumer.Message) error { return nil }),
		Logger:  slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	before := liveHeap()
	runner.Pause()
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- runner.Run(ctx) }()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	poll.Until(t, "every partition holds a message", func() bool {
		holding := 0
		for _, s := range runner.Health().Streams {
			holding += min(s.Held, 1)
		}
		return holding == b.Partitions
	})
	time.Sleep(b.Pause)
	grown := growthAtRest(before, b.Expected)
	runner.Resume()
	poll.Until(t, "most messages are handled", func() bool { return in.count() >= in.measureAt })
	grown = max(grown, growthAtRest(before, b.Expected)) // handled messages must not stay in memory
	close(in.measured)
	poll.Until(t, "all messages are handled", func() bool { return in.count() == b.Messages })
	t.Logf("%d partitions held %d MiB", b.Partitions, grown>>20)
	return grown
}

// growthAtRest returns by how much the live heap exceeds before. Above expected, it measures again for a
// while, because the source may still be filling its buffers, and a running decoder needs memory too.
func growthAtRest(before, expected int) int {
	deadline := time.Now().Add(Limit / 3)
	for {
		grown := liveHeap() - before
		if grown < expected || time.Now().After(deadline) {
			return grown
		}
	}
}

// liveHeap returns the least of several measurements, because a collection counts as live whatever is
// allocated while it runs. Two collections also empty each sync.Pool.
func liveHeap() int {
	least := math.MaxInt
	for range 8 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		least = min(least, int(m.HeapAlloc))
	}
	return least
}
