package sqs

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// A lease is a received message that SQS hides from other consumers.
type lease struct {
	id       string // MessageId, which a redelivery keeps
	handle   string // ReceiptHandle, which a redelivery replaces
	received time.Time
	expires  time.Time
}

// leases tracks the messages of one stream. Each occupies a slot from its poll until its deletion.
type leases struct {
	slots   chan struct{}
	settled chan lease // to be deleted; has room for every slot, so that a worker never blocks

	reserving, collecting sync.Mutex // held while a batch fills

	mu   sync.Mutex
	open map[string]lease // not settled, by id
}

func newLeases(limit int) *leases {
	return &leases{slots: make(chan struct{}, limit), settled: make(chan lease, limit), open: map[string]lease{}}
}

// SQS bills each request, whatever its size, so polls and deletions wait this long for a full batch.
const (
	pollLinger   = 100 * time.Millisecond
	deleteLinger = 50 * time.Millisecond
)

// reserve waits for a free slot, and takes up to maxBatch within pollLinger. It returns zero once
// stop is closed.
func (ls *leases) reserve(stop <-chan struct{}) (n int) {
	ls.reserving.Lock() // or concurrent polls would divide the slots of one batch
	defer ls.reserving.Unlock()
	var linger <-chan time.Time
	for n < min(maxBatch, cap(ls.slots)) && !syncutil.Closed(stop) {
		select {
		case ls.slots <- struct{}{}:
			n++
		case <-linger:
			return n
		case <-stop:
		}
		if linger == nil {
			linger = time.After(pollLinger)
		}
	}
	if syncutil.Closed(stop) {
		return 0
	}
	return n
}

func (ls *leases) free(n int) {
	for range n {
		<-ls.slots
	}
}

// add reports whether the message is new. A redelivery replaces the open lease, because only the
// latest handle is sure to delete a message.
func (ls *leases) add(l lease) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	_, known := ls.open[l.id]
	ls.open[l.id] = l
	return !known
}

func (ls *leases) settle(id string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.settled <- ls.open[id]
	delete(ls.open, id)
}

// nextSettled waits for a batch to delete. It returns nil once settled is closed and empty. It
// waits up to deleteLinger for more messages, but only while the runner has some.
func (ls *leases) nextSettled() (batch []lease) {
	ls.collecting.Lock() // or concurrent deletions would divide one batch
	defer ls.collecting.Unlock()
	var linger <-chan time.Time
	for len(batch) == 0 || (len(batch) < maxBatch && ls.expectsMore()) {
		select {
		case l, ok := <-ls.settled:
			if !ok {
				return batch
			}
			batch = append(batch, l)
		case <-linger:
			return batch
		}
		if linger == nil {
			linger = time.After(deleteLinger)
		}
	}
	return batch
}

func (ls *leases) expectsMore() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return len(ls.open)+len(ls.settled) > 0
}

// update stores l, and returns false instead if its message was settled or redelivered meanwhile.
func (ls *leases) update(l lease) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.open[l.id].handle != l.handle {
		return false
	}
	ls.open[l.id] = l
	return true
}

func (ls *leases) unsettled() []lease {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.Collect(maps.Values(ls.open))
}
