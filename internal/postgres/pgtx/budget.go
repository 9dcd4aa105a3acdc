package pgtx

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/jackc/pgx/v5/pgxpool"
)

// MaxReserved is the largest number of slots that a Budget keeps free for idle parts. That many
// parts can hang before the others have to wait for them.
const MaxReserved = 4

// Part identifies a user of a [Budget]: a consumer, a publisher or a route.
type Part struct {
	Name string
	// Route is set if handlers of other parts may be waiting for this one, directly or over HTTP.
	Route bool
}

// Budget shares out the connections of one pool that the library holds while user code runs. It has
// one slot fewer than the pool has connections, so user code that queries the pool always makes progress.
//
// A free slot goes to the waiting part that holds the fewest, and among equals to the caller that
// has waited longest. A part that holds a slot leaves one free for each idle part that was announced
// with [Budget.Expect], up to [MaxReserved].
//
// A Budget is safe for concurrent use.
type Budget struct {
	waiting atomic.Int32
	spare   chan struct{} // a lock; see WithSpareConn

	mu        sync.Mutex
	main      source
	extension source // see Extend
	overflow  source // see monitor
	rejected  time.Time
	shares    map[Part]*share // of the parts that hold a slot or wait for one
	expected  int
	holding   int // the number of parts that hold a slot
	arrivals  int64
	stall     stallState
}

// source is a pool and the slots that its connections provide. The zero value has none.
type source struct {
	pool       *pgxpool.Pool
	size, used int
}

func (s *source) free() int { return s.size - s.used }

// share is the state of one part.
type share struct {
	part    Part
	held    int
	waiters []*waiter
}

type waiter struct {
	arrival int64
	granted chan Slot // capacity 1
}

// precedes reports whether s gets a slot before other. Both have waiters.
func (s *share) precedes(other *share) bool {
	if s.held != other.held {
		return s.held < other.held
	}
	return s.waiters[0].arrival < other.waiters[0].arrival
}

// budgets is process-wide because packages that are configured independently have only the pool in
// common. Its pointers are weak, so it keeps neither pools nor budgets alive.
var budgets sync.Map // weak.Pointer[pgxpool.Pool] to weak.Pointer[Budget]

// BudgetOf returns the Budget that all users of pool share. Call it once and keep the result.
func BudgetOf(pool *pgxpool.Pool) *Budget {
	b := &Budget{main: source{pool: pool, size: max(maxConns(pool)-1, 1)}, shares: map[Part]*share{}, spare: make(chan struct{}, 1)}
	key := weak.Make(pool)
	value := weak.Make(b)
	for {
		existing, loaded := budgets.LoadOrStore(key, value)
		if !loaded {
			runtime.AddCleanup(b, func(struct{}) { budgets.CompareAndDelete(key, value) }, struct{}{})
			return b
		}
		if shared := existing.(weak.Pointer[Budget]).Value(); shared != nil {
			return shared
		}
		budgets.CompareAndDelete(key, existing)
	}
}

func maxConns(pool *pgxpool.Pool) int { return int(pool.Stat().MaxConns()) }

// Expect announces n more parts, for which the others must leave slots free. A negative n withdraws them.
func (b *Budget) Expect(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expected += n
	b.grant()
}

// Extend adds the connections of another pool, because a pool cannot grow. They are used only while
// half of the first pool is busy. Call it at most once. The caller closes the pool.
func (b *Budget) Extend(pool *pgxpool.Pool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.extension = source{pool: pool, size: maxConns(pool)}
	b.grant()
}

// Connections returns the size of the pool and its extension.
func (b *Budget) Connections() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maxConns(b.main.pool) + b.extension.size
}

// MaxPerPart returns the number of slots that one part can hold while all others are idle.
func (b *Budget) MaxPerPart() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(b.main.size+b.extension.size-b.reserved(1), 1)
}

// reserved returns the number of slots to keep free while the given number of parts hold one.
func (b *Budget) reserved(holding int) int { return min(max(b.expected-holding, 0), MaxReserved) }

// HasWaiters reports whether a caller is waiting in Acquire. A holder that runs many transactions
// on one connection should then release it.
func (b *Budget) HasWaiters() bool { return b.waiting.Load() > 0 }

// rejectionDelay is how long only the main pool is used after another one has failed to connect.
const rejectionDelay = time.Second

// Acquire waits for a slot and takes a connection. After releasing or hijacking the connection,
// the caller must release the slot. A timeout wraps [ErrPoolExhausted] if that was the cause.
func (b *Budget) Acquire(ctx context.Context, part Part) (*pgxpool.Conn, Slot, error) {
	for {
		slot, err := b.awaitSlot(ctx, part)
		if err != nil {
			return nil, Slot{}, err
		}
		conn, err := Acquire(ctx, slot.source.pool)
		if err == nil {
			return conn, slot, nil
		}
		if slot.source == &b.main || ctx.Err() != nil {
			slot.Release()
			return nil, Slot{}, err
		}
		// The server may have no more connections, while those of the main pool still work.
		b.mu.Lock()
		b.rejected = time.Now()
		b.mu.Unlock()
		slot.Release()
	}
}

func (b *Budget) awaitSlot(ctx context.Context, part Part) (Slot, error) {
	b.mu.Lock()
	s := b.shares[part]
	if s == nil {
		s = &share{part: part}
		b.shares[part] = s
	}
	if from := b.sourceFor(s); from != nil {
		defer b.mu.Unlock()
		return b.take(s, from), nil
	}
	b.arrivals++
	w := &waiter{arrival: b.arrivals, granted: make(chan Slot, 1)}
	s.waiters = append(s.waiters, w)
	b.waiting.Add(1)
	b.startMonitor()
	b.mu.Unlock()

	select {
	case slot := <-w.granted:
		return slot, nil
	case <-ctx.Done():
		return b.stopWaiting(ctx, s, w)
	}
}

// stopWaiting withdraws w, unless it has just been granted a slot.
func (b *Budget) stopWaiting(ctx context.Context, s *share, w *waiter) (Slot, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(s.waiters, w)
	if i < 0 {
		return <-w.granted, nil
	}
	s.waiters = slices.Delete(s.waiters, i, i+1)
	b.waiting.Add(-1)
	b.forgetIfIdle(s)
	if int(b.main.pool.Stat().AcquiredConns()) < b.main.used { // a holder is still connecting, as during an outage
		return Slot{}, ctx.Err()
	}
	return Slot{}, exhausted(b.main.pool, ctx.Err())
}

// sourceFor returns the source from which s may take a slot now, or nil if it has to wait.
func (b *Budget) sourceFor(s *share) *source {
	poolSize := b.main.size + 1
	if s.part.Route && s.held >= poolSize {
		return nil // clients decide a route's concurrency, so it must not use up the extension
	}
	canConnect := time.Since(b.rejected) >= rejectionDelay
	extra := 0
	if canConnect {
		extra = b.extension.free()
	}
	unreserved := b.main.free() + extra
	if s.held > 0 {
		unreserved -= b.reserved(b.holding)
	}
	switch {
	case unreserved > 0 && extra > 0 && b.halfBusy():
		return &b.extension
	case unreserved > 0:
		return &b.main
	case canConnect && b.overflow.free() > 0 && b.mayOverflow(s):
		return &b.overflow
	}
	return nil
}

// halfBusy reports whether the rest of the main pool should be left to the program's own queries.
func (b *Budget) halfBusy() bool {
	stat := b.main.pool.Stat()
	return 2*max(b.main.used, int(stat.AcquiredConns())) >= int(stat.MaxConns())
}

// grant gives the free slots to the waiters that may take them.
func (b *Budget) grant() {
	for b.HasWaiters() {
		var next *share
		var from *source
		for _, s := range b.shares {
			if len(s.waiters) == 0 || (next != nil && next.precedes(s)) {
				continue
			}
			if available := b.sourceFor(s); available != nil {
				next, from = s, available
			}
		}
		if next == nil {
			return
		}
		w := next.waiters[0]
		next.waiters = next.waiters[1:]
		b.waiting.Add(-1)
		w.granted <- b.take(next, from)
	}
}

func (b *Budget) take(s *share, from *source) Slot {
	if s.held == 0 {
		b.holding++
	}
	s.held++
	from.used++
	return Slot{budget: b, share: s, source: from}
}

func (b *Budget) release(s *share, from *source) {
	b.mu.Lock()
	defer b.mu.Unlock()
	from.used--
	s.held--
	if s.held == 0 {
		b.holding--
	}
	if from != &b.overflow {
		b.stall.released = true
	}
	b.forgetIfIdle(s)
	b.grant()
}

func (b *Budget) forgetIfIdle(s *share) {
	if s.held == 0 && len(s.waiters) == 0 {
		delete(b.shares, s.part)
	}
}

// Slot is one unit of a [Budget]. The zero value holds nothing. It is not safe for concurrent use.
type Slot struct {
	budget *Budget
	share  *share
	source *source
}

// Release returns the slot to its Budget. Further calls do nothing.
func (s *Slot) Release() {
	if s.budget != nil {
		s.budget.release(s.share, s.source)
	}
	*s = Slot{}
}
