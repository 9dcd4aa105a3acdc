// Package readahead limits the records that a Kafka source has fetched and not yet delivered, for all of its
// partitions together.
//
// Half of a [MemoryLimit] is reserved for the partitions in equal shares. A partition whose batches fit its share never
// waits for another. The other half is a pool:
//
//   - Any partition may read further ahead while the pool is less than half full.
//   - A partition that has nothing to deliver, and whose next batch exceeds its share, waits for its turn at the pool.
//     Small batches get their turns more often.
//   - While one waits, those that have used the pool for longer than a turn give their records back, and fetch them
//     again later. A partition that cannot advance therefore blocks no other.
//
// A batch that is larger than the pool is read when the pool is empty.
package readahead

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Bytes is the memory limit of a source.
const Bytes = 32 << 20

// turn is how long a partition may use the pool while another waits. A shorter turn would repeat more fetches.
const turn = 2 * time.Second

// maxCost is the size beyond which a batch does not wait longer for its turn. Otherwise a very large one would wait for
// many rounds of all the others.
const maxCost = 1 << 20

// MemoryLimit shares out the memory of one source. Create it with [New]. It is safe for concurrent use.
type MemoryLimit struct {
	bytes     int
	contended chan struct{} // wakes Run

	mu       sync.Mutex
	accounts map[*Account]bool
	pooled   int        // the sum of Account.pooled
	stored   int        // the sum of Account.stored
	queue    []*Account // those that wait for their turn, by Account.due
	served   int64      // the bytes that each waiting partition would have got, had all turns been shared equally
}

// New returns a memory limit of the given size.
func New(bytes int) *MemoryLimit {
	return &MemoryLimit{bytes: bytes, contended: make(chan struct{}, 1), accounts: map[*Account]bool{}}
}

// Open adds a partition. The memory limit signals granted when the partition's turn begins. It calls giveBack, without
// holding a lock, to make the partition drop and release its records.
func (b *MemoryLimit) Open(granted chan<- struct{}, giveBack func()) *Account {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := &Account{memoryLimit: b, granted: granted, giveBack: giveBack}
	b.accounts[a] = true
	b.redivide()
	return a
}

// Share returns the bytes that are reserved for each partition.
func (b *MemoryLimit) Share() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.share()
}

func (b *MemoryLimit) share() int { return max(1, b.bytes/2/max(1, len(b.accounts))) }

func (b *MemoryLimit) poolSize() int { return b.bytes / 2 }

// hasRoom reports whether a partition that holds some bytes may have more, given the others' use of the pool.
func (b *MemoryLimit) hasRoom(others, held, more int) bool {
	own := max(0, held+more-b.share())
	return own == 0 || others+own <= b.poolSize() || (others == 0 && held == 0)
}

// redivide follows a change of the number of partitions.
func (b *MemoryLimit) redivide() {
	for a := range b.accounts {
		a.update()
	}
	b.grant()
}

// enqueue makes a wait in proportion to the bytes that it wants. Otherwise a partition with small batches would get only
// one of them per round, and fall behind for as long as the others have a backlog.
func (b *MemoryLimit) enqueue(a *Account) {
	a.due = b.served + a.cost()
	i := sort.Search(len(b.queue), func(i int) bool { return b.queue[i].due > a.due })
	b.queue = slices.Insert(b.queue, i, a)
}

// grant begins the turns for which the pool has room.
func (b *MemoryLimit) grant() {
	for len(b.queue) > 0 && b.queue[0].fits(b.queue[0].wanted) {
		a := b.queue[0]
		b.served += a.cost() / int64(len(b.queue))
		b.queue = b.queue[1:]
		a.reserve(a.wanted)
		syncutil.Signal(a.granted)
	}
}

// Run ends overdue turns until ctx is canceled.
func (b *MemoryLimit) Run(ctx context.Context) {
	for {
		select {
		case <-b.contended:
		case <-ctx.Done():
			return
		}
		for b.reclaim() {
			if !syncutil.Sleep(ctx, turn/8) {
				return
			}
		}
	}
}

// reclaim ends overdue turns, and reports whether a partition was waiting.
func (b *MemoryLimit) reclaim() bool {
	overdue, contended := b.endTurns()
	for _, a := range overdue {
		a.giveBack()
	}
	return contended
}

// endTurns returns as many of the oldest users of the pool as the queue needs, and reports whether there is a queue.
func (b *MemoryLimit) endTurns() (overdue []*Account, contended bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 {
		return nil, false
	}
	for a := range b.accounts {
		if a.pooled == 0 || time.Since(a.since) < turn {
			continue
		}
		a.reserved = 0 // its broker is slow or offline
		a.update()
		if a.pooled > 0 {
			overdue = append(overdue, a)
		}
	}
	b.grant()

	slices.SortFunc(overdue, func(x, y *Account) int { return x.since.Compare(y.since) })
	missing := b.pooled - b.poolSize()
	for _, a := range b.queue {
		missing += max(0, a.wanted-b.share())
	}
	n := 0
	for ; n < len(overdue) && missing > 0; n++ {
		missing -= overdue[n].pooled
	}
	return overdue[:n], len(b.queue) > 0
}
