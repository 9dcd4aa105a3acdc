package consumer_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// gauge tracks current and peak concurrency.
type gauge struct{ now, most atomic.Int64 }

func (g *gauge) enter() {
	now := g.now.Add(1)
	for most := g.most.Load(); now > most && !g.most.CompareAndSwap(most, now); {
		most = g.most.Load()
	}
}

func (g *gauge) leave() { g.now.Add(-1) }

// counted makes each handler take a second, and measures their concurrency.
func (f *fixture) counted() *gauge {
	var g gauge
	f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
		g.enter()
		defer g.leave()
		return slow(time.Second)(ctx, tx, m)
	})
	return &g
}

func TestWorkersLimitHandlersOfAStream(t *testing.T) {
	for _, workers := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			onBoth(t, func(t *testing.T, f *fixture) {
				f.cfg.Workers = workers
				g := f.counted()
				f.broker.Publish(msgs(20)...)
				f.start()
				f.finish()
				require.EqualValues(t, max(workers, 1), g.most.Load())
			})
		})
	}
}

func TestMaxTransactionsLimitsAllStreams(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.onStreams(8)
		f.cfg.Workers = 2
		f.cfg.MaxTransactions = 3
		g := f.counted()
		f.broker.Publish(msgs(100)...)
		f.start()
		f.finish()
		require.EqualValues(t, 3, g.most.Load())
		require.Equal(t, 3, f.inbox.mostConnections())
	})
}

func TestInboxLimitsTransactions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.onStreams(8)
		f.cfg.Inbox = &limited{memInbox: f.inbox, limit: 2}
		f.broker.Publish(msgs(50)...)
		g := f.counted()
		f.start()
		f.finish()
		require.EqualValues(t, 2, g.most.Load())
	})
}

func TestNoLimitOfTransactions(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.onStreams(8)
		f.cfg.Workers = 2
		g := f.counted()
		f.broker.Publish(msgs(64)...)
		f.start()
		f.finish()
		require.EqualValues(t, 16, g.most.Load())
	})
}

// With far more streams than transactions, all streams progress at the same rate.
func TestFairness(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		const each = 20
		streams := testmain.Size(40, 200)
		f.onStreams(streams)
		f.cfg.MaxTransactions = 4
		f.cfg.Handler = slow(10 * time.Millisecond)
		f.broker.Publish(msgs(streams * each)...) // without a key: spread evenly
		f.start()
		advance(time.Duration(streams) * 25 * time.Millisecond) // half of the total time
		h := f.runner.Health()
		require.Len(t, h.Streams, streams)
		for _, s := range h.Streams {
			require.Less(t, s.Held, each-4, "%s has hardly advanced", s.Name)
			require.Greater(t, s.Held, 4, "%s is far ahead", s.Name)
		}
		f.finish()
		require.Len(t, f.inbox.committed(), streams*each)
	})
}

// meteredSource records the calls of Next.
type meteredSource struct {
	consumer.Source
	delivered *atomic.Int64
}

type meteredStream struct {
	consumer.Stream
	delivered *atomic.Int64
}

func (s meteredSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return s.Source.Run(ctx, func(ctx context.Context, stream consumer.Stream) error {
		return serve(ctx, meteredStream{stream, s.delivered})
	})
}

func (s meteredStream) Next(ctx context.Context, limit int) ([]*message, error) {
	ms, err := s.Stream.Next(ctx, limit)
	s.delivered.Add(int64(len(ms)))
	return ms, err
}

func TestBufferLimitsWhatIsHeld(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		var delivered atomic.Int64
		f.cfg.Source = meteredSource{f.broker, &delivered}
		f.cfg.Workers = 2
		f.cfg.Buffer = 5
		f.counted()
		f.broker.Publish(keyed("a", "k0"), keyed("a", "k1"), keyed("a", "k2"), keyed("a", "k3"))
		f.broker.Publish(msgs(30)...)
		f.start()
		for done := 0; done <= 34-5; done = len(f.inbox.committed()) {
			held := f.runner.Health().Streams[0].Held
			require.LessOrEqual(t, held, 5)
			require.Greater(t, held, 2, "half of the buffer free is worth a fetch")
			require.EqualValues(t, done+held, delivered.Load())
			advance(time.Second)
			require.Greater(t, len(f.inbox.committed()), done)
		}
		f.finish()
		require.Len(t, f.inbox.committed(), 34)
	})
}

func TestBufferDefaultsTo256(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.counted()
		f.broker.Publish(msgs(300)...)
		f.start()
		require.Equal(t, 256, f.runner.Health().Streams[0].Held)
	})
}

// Concurrency is limited only by workers, transactions and unblocked messages.
func TestNoWorkerIsIdleWhileThereIsWork(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.cfg.Workers = 5
		f.cfg.MaxTransactions = 4
		var mu sync.Mutex
		open, busy := map[string]int{}, 0 // open counts by key
		count := func(key []byte, messages, handlers int) {
			mu.Lock()
			defer mu.Unlock()
			open[string(key)] += messages
			busy += handlers
		}
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			count(m.Key, 0, 1)
			defer count(m.Key, -1, -1)
			return slow(rand.N(20*time.Millisecond)+1)(ctx, tx, m)
		})
		f.start()
		for n := range 500 {
			for i := range rand.N(3) {
				m := keyed([]string{"", "a", "b", "c"}[rand.N(4)], fmt.Sprint(n, i))
				count(m.Key, 1, 0)
				f.broker.Publish(m)
			}
			synctest.Wait()
			mu.Lock()
			able := open[""]
			for _, key := range []string{"a", "b", "c"} {
				able += min(open[key], 1)
			}
			running := busy
			mu.Unlock()
			require.Equal(t, min(able, 4), running)
			advance(rand.N(5 * time.Millisecond))
		}
		f.finish()
	})
}
