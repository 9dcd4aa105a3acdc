package dispatch

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxDetachedBytes is the size of the events in detached calls at which no further call starts.
	maxDetachedBytes = 64 << 20

	// leaseDuration is how long the detached calls of a crashed dispatcher block their lanes.
	leaseDuration = 5 * time.Second
	renewInterval = time.Second
)

// detachedCalls tracks the calls that continue after their batch has committed. The zero value is
// empty. It is safe for concurrent use.
type detachedCalls struct {
	mu     sync.Mutex
	lastID int64
	began  map[int64]time.Time // by call ID
	lanes  map[int64]bool
	bytes  int

	toBrokers map[*call]bool // the calls that can be in a window: those without Target.Concurrency
}

// add registers calls and gives each an ID.
func (d *detachedCalls) add(calls []*call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.began == nil {
		d.began = map[int64]time.Time{}
		d.lanes = map[int64]bool{}
		d.toBrokers = map[*call]bool{}
	}
	for _, c := range calls {
		d.lastID++
		c.id = d.lastID
		d.began[d.lastID] = c.began
		d.bytes += c.size()
		if c.entries[0].target.Concurrency <= 0 {
			d.toBrokers[c] = true
		}
		for _, e := range c.entries {
			d.lanes[e.lane] = true
			e.removed = new(atomic.Bool)
		}
	}
}

func (d *detachedCalls) remove(c *call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.began, c.id)
	delete(d.toBrokers, c)
	d.bytes -= c.size()
	for _, e := range c.entries {
		delete(d.lanes, e.lane)
	}
}

// load says how close the detached calls are to maxCalls, maxDetachedBytes or the limits of their window.
type load int

const (
	light load = iota
	halfFull
	full
)

// reportLoad passes the current load to t, and returns the window. The lock keeps an older report from
// replacing a newer one.
func (d *detachedCalls) reportLoad(t *targets) window {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := window{workers: t.workers, batchSize: t.batchSize}
	for c := range d.toBrokers {
		w.count(c)
	}
	switch {
	case len(d.began) >= maxCalls || d.bytes >= maxDetachedBytes:
		t.setLoad(full)
	case len(d.began) >= maxCalls/2 || d.bytes >= maxDetachedBytes/2 || w.crowded():
		t.setLoad(halfFull)
	default:
		t.setLoad(light)
	}
	return w
}

// has reports whether a detached call has an event of lane.
func (d *detachedCalls) has(lane int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lanes[lane]
}

// exclude defers the pending entries whose lane is in a detached call. It does so atomically, or the
// end of that call could let an event overtake a deferred one.
func (d *detachedCalls) exclude(entries []*entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range entries {
		if e.state == pending && d.lanes[e.lane] {
			e.state = deferred
		}
	}
}

// youngerThan returns the IDs of the calls that began less than age ago.
func (d *detachedCalls) youngerThan(age time.Duration) (ids []int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, began := range d.began {
		if time.Since(began) < age {
			ids = append(ids, id)
		}
	}
	return ids
}
