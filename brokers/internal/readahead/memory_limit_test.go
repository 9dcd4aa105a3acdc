package readahead

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const mib = 1 << 20

// reader is a partition with an endless backlog of equal batches, which is advanced in ticks.
type reader struct {
	account *Account
	batch   int
	rate    int           // the bytes that the runner takes per tick
	latency time.Duration // of a fetch

	mu        sync.Mutex
	held      int
	arrival   time.Time // zero unless a fetch is in flight
	delivered int
	dropped   int
}

func newReader(b *MemoryLimit, batch, rate int) *reader {
	r := &reader{batch: batch, rate: rate}
	r.account = b.Open(make(chan struct{}, 1), r.giveBack)
	return r
}

func (r *reader) giveBack() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.account.Release(r.held)
	r.dropped += r.held
	r.held = 0
}

// tick returns the bytes that r then holds.
func (r *reader) tick() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.arrival.IsZero() && !time.Now().Before(r.arrival) {
		r.arrival = time.Time{}
		if r.account.Hold(r.batch) {
			r.held += r.batch
		}
		r.account.EndFetch()
	}
	taken := min(r.held, r.rate)
	r.account.Release(taken)
	r.held -= taken
	r.delivered += taken
	starved := r.held == 0 && r.rate > 0
	if r.arrival.IsZero() && r.held < mib && r.account.Allow(Demand{Most: mib, Behind: true, Starved: starved}) > 0 {
		r.arrival = time.Now().Add(r.latency)
	}
	return r.held
}

// simulate returns the most bytes that the readers have held at once.
func simulate(t *testing.T, b *MemoryLimit, readers []*reader, d time.Duration) (peak int) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx) })
	defer running.Wait()
	defer stop()
	for end := time.Now().Add(d); time.Now().Before(end); syncutil.Sleep(t.Context(), 50*time.Millisecond) {
		synctest.Wait()
		held := 0
		for _, r := range readers {
			held += r.tick()
		}
		peak = max(peak, held)
	}
	return peak
}

// Guarantee: I8.
func TestEveryPartitionAdvancesWithinTheBudget(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 0))
				b := New(Bytes)
				readers := make([]*reader, 8<<seed)
				for i := range readers {
					readers[i] = newReader(b, 1+random.IntN(2*mib), []int{0, 1000, mib}[random.IntN(3)])
					readers[i].latency = []time.Duration{0, 0, time.Second, time.Hour}[random.IntN(4)]
				}
				require.LessOrEqual(t, simulate(t, b, readers, 40*time.Second), Bytes)
				for i, r := range readers {
					if r.rate > 0 && r.latency < time.Hour {
						require.Positive(t, r.delivered, "partition %d", i)
					}
					r.account.Close()
				}
				require.Zero(t, b.pooled)
			})
		})
	}
}

func TestOrdinaryBacklogIsFetchedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(Bytes)
		var readers []*reader
		for range 256 {
			readers = append(readers, newReader(b, 16<<10, 100))
		}
		simulate(t, b, readers, 20*time.Second)
		for _, r := range readers {
			require.Zero(t, r.dropped)
			require.InDelta(t, 100*400, r.delivered, 200, "it has had to wait")
		}
	})
}

func TestBatchesBeyondTheBudgetTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(Bytes)
		readers := []*reader{newReader(b, 2*Bytes, 1000), newReader(b, 2*Bytes, 1000)}
		require.LessOrEqual(t, simulate(t, b, readers, 4*turn), 2*Bytes)
		require.Positive(t, readers[0].delivered)
		require.Positive(t, readers[1].delivered)
	})
}

func TestBacklogStarvesNeitherSmallNorHugeBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(Bytes)
		small, huge := newReader(b, 100<<10, 8<<10), newReader(b, 40*mib, 4*mib)
		readers := []*reader{small, huge}
		for range 200 {
			readers = append(readers, newReader(b, mib, 8<<10))
		}
		simulate(t, b, readers, 2*time.Minute)
		require.GreaterOrEqual(t, small.delivered/small.batch, 20)
		require.GreaterOrEqual(t, huge.delivered/huge.batch, 3)
	})
}

func TestResponsesThatTakeLongerThanATurnAreUsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(Bytes)
		readers := make([]*reader, 100)
		for i := range readers {
			readers[i] = newReader(b, mib, mib)
			readers[i].latency = 2*turn + time.Duration(i)*100*time.Millisecond
		}
		simulate(t, b, readers, 3*time.Minute)
		for i, r := range readers {
			require.Positive(t, r.delivered, "partition %d", i)
		}
	})
}
