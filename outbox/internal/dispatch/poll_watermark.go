package dispatch

import (
	"math"
	"slices"
	"time"
)

const (
	// emptyShard is reported as the lowest sequence value of a shard without events.
	emptyShard = math.MaxInt64
	// watermarkStep is the number of new sequence values that justifies a query of pg_locks.
	watermarkStep = 1000
	// minFullScanInterval is the minimum time between two polls that ignore the watermark.
	minFullScanInterval = 5 * time.Second
)

// lowWatermark holds, for each shard, a sequence value below which no event exists or can appear.
// Queries start there, to skip dead rows that a long transaction keeps vacuum from removing.
//
// A transaction that allocates a sequence value holds a lock on the sequence until it ends. Once all
// transactions that held the lock after n was allocated have ended, no event up to n can appear.
//
// The watermark is kept in memory and reset after a restart, failover or restore. A periodic full
// scan finds rows that appear below it in other ways, such as a manual insert.
type lowWatermark struct {
	epoch         string
	lastAllocated int64 // the sequence's last value
	stableSeq     int64 // no open transaction holds a value up to this one
	byShard       [shards]int64

	candidate int64    // becomes stableSeq when all writers have ended
	writers   []string // the transactions that may hold a value up to candidate

	nextFullScan time.Time
	standbys     bool // whether commits waited for synchronous standbys at the last poll
}

// pollResult is what one poll observed. The fields must be read in this order, with new snapshots.
type pollResult struct {
	epoch         string
	lastAllocated int64
	writers       []string // transactions that lock the sequence; nil if not queried
	oldest        []int64  // the lowest sequence value of each shard
}

// cursor is the position from which a batch is read.
type cursor struct {
	shard         int
	seq           int64
	epoch         string // seq is valid only while epochSQL returns this value
	standbys      bool
	stableSeq     int64
	lastAllocated int64
}

// isFarAhead reports whether the sequence is several batches per shard beyond seq.
func (c cursor) isFarAhead(seq int64, batchSize int) bool {
	return c.lastAllocated-seq > 2*shards*int64(batchSize)
}

func (w *lowWatermark) cursor(shard int) cursor {
	return cursor{shard, w.byShard[shard], w.epoch, w.standbys, w.stableSeq, w.lastAllocated}
}

// awaitsFirstStep reports that w was reset, and needs a query of pg_locks. Until then no scan can move its
// position past the backlog of a skipped topic.
func (w *lowWatermark) awaitsFirstStep() bool {
	return w.candidate == 0 && w.lastAllocated >= watermarkStep
}

// scanFrom returns the positions at which a poll starts, and a function to call when it has succeeded.
func (w *lowWatermark) scanFrom() (from [shards]int64, done func()) {
	began := time.Now()
	if !began.After(w.nextFullScan) {
		return w.byShard, func() {}
	}
	return from, func() { w.nextFullScan = began.Add(max(minFullScanInterval, 20*time.Since(began))) }
}

func (w *lowWatermark) advance(p pollResult) {
	if w.invalidatedBy(p) {
		*w = lowWatermark{epoch: p.epoch, lastAllocated: p.lastAllocated}
		return
	}
	w.lastAllocated = p.lastAllocated
	if p.writers != nil {
		w.advanceStableSeq(p)
	}
	for i, oldest := range p.oldest {
		w.byShard[i] = min(oldest, w.stableSeq+1)
	}
}

// invalidatedBy reports whether p contradicts w: a row is below the watermark, the sequence has gone
// back, or the epoch has changed.
func (w *lowWatermark) invalidatedBy(p pollResult) bool {
	for i, oldest := range p.oldest {
		if oldest < w.byShard[i] {
			return true
		}
	}
	return p.epoch != w.epoch || p.lastAllocated < w.lastAllocated
}

// advanceStableSeq promotes the candidate once none of its writers is left, and starts the next one.
func (w *lowWatermark) advanceStableSeq(p pollResult) {
	if slices.Contains(p.writers, prepared) {
		return // a known writer changes its ID when it is prepared
	}
	if slices.ContainsFunc(w.writers, func(tx string) bool { return slices.Contains(p.writers, tx) }) {
		return
	}
	w.stableSeq = w.candidate
	w.candidate = p.lastAllocated
	w.writers = p.writers
	if len(w.writers) == 0 {
		w.stableSeq = w.candidate
	}
}
