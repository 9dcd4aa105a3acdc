package keyqueue

import (
	"sync"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// MemoryLimit bounds the bytes that several queues hold together. It is safe for concurrent use.
//
// Half of Bytes is reserved for the queues in equal shares, so that one whose items wait cannot
// stop the others. The rest goes to the queues that need it. The size of an item is known only
// once it is added, so each queue can exceed the limit by its last addition.
type MemoryLimit struct {
	// Bytes is the limit.
	Bytes int
	// MinItems is how many items the queues may hold together whatever their size. Each queue
	// gets an equal part of that number, rounded up.
	MinItems int

	mu      sync.Mutex
	used    int
	queues  int
	waiting map[*account]bool // their producers need bytes that other queues hold
}

// account is one queue's part of a MemoryLimit. Its fields are guarded by the memory limit's lock.
type account struct {
	memoryLimit *MemoryLimit
	notFull     chan struct{}
	used        int
	itemSize    int // the mean of the last addition
	closed      bool
}

// open returns the account of a queue whose producer waits on notFull.
func (b *MemoryLimit) open(notFull chan struct{}) *account {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queues++
	return &account{memoryLimit: b, notFull: notFull}
}

// share returns the bytes that are reserved for each queue.
func (b *MemoryLimit) share() int { return b.Bytes / 2 / max(b.queues, 1) }

// common returns the bytes that a queue may take without using another's share.
func (b *MemoryLimit) common() int { return b.Bytes - (b.queues-1)*b.share() - b.used }

// affordable returns how many more items of the recent size fit, given the number of held ones.
func (a *account) affordable(held int) int {
	b := a.memoryLimit
	b.mu.Lock()
	defer b.mu.Unlock()
	if a.closed {
		return 0
	}
	room := max(b.share()-a.used, b.common())
	minItems := (b.MinItems + b.queues - 1) / b.queues
	n := max(room/max(a.itemSize, 1), minItems-held)
	if n <= 0 {
		if b.waiting == nil {
			b.waiting = map[*account]bool{}
		}
		b.waiting[a] = true
	}
	return n
}

func (a *account) add(items, bytes int) {
	if items == 0 {
		return
	}
	a.memoryLimit.mu.Lock()
	defer a.memoryLimit.mu.Unlock()
	a.itemSize = bytes / items
	a.change(bytes)
}

func (a *account) release(bytes int) {
	a.memoryLimit.mu.Lock()
	defer a.memoryLimit.mu.Unlock()
	a.change(-bytes)
	a.memoryLimit.wakeWaiting()
}

func (a *account) change(bytes int) {
	if !a.closed {
		a.used += bytes
		a.memoryLimit.used += bytes
	}
}

func (a *account) close() {
	b := a.memoryLimit
	b.mu.Lock()
	defer b.mu.Unlock()
	if a.closed {
		return
	}
	a.change(-a.used)
	a.closed = true
	b.queues--
	delete(b.waiting, a)
	b.wakeWaiting()
}

// wakeWaiting waits for a useful amount of room, or every finished item would wake every producer.
func (b *MemoryLimit) wakeWaiting() {
	if len(b.waiting) == 0 || b.common() < b.Bytes/8 {
		return
	}
	for a := range b.waiting {
		syncutil.Signal(a.notFull)
	}
	clear(b.waiting)
}
