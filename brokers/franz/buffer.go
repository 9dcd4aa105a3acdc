package franz

import (
	"cmp"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/internal/syncutil"
)

// buffer queues a partition's fetched records. It never blocks, but pauses fetching while it is
// full. It is safe for concurrent use.
type buffer struct {
	client  *kgo.Client
	id      partitionID
	changed chan<- struct{}

	mu             sync.Mutex
	records        []*kgo.Record
	bytes, limit   int
	err            error // follows the records
	paused, closed bool
}

// add appends records, and sets the number of bytes at which the buffer is full.
func (b *buffer) add(records []*kgo.Record, limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.records = append(b.records, records...)
		b.bytes = b.bytes + sizeOf(records)
		b.limit = limit
		b.updatePause()
		syncutil.Signal(b.changed)
	}
}

// fail ends the queue with err.
func (b *buffer) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = cmp.Or(b.err, err)
	b.updatePause()
	syncutil.Signal(b.changed)
}

// take removes up to n records. It returns the error from fail once the buffer is empty.
func (b *buffer) take(n int) ([]*kgo.Record, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.records) == 0 {
		return nil, b.err
	}
	n = countWithin(b.records[:min(n, len(b.records))], maxSubmitBytes)
	taken := slices.Clone(b.records[:n])
	clear(b.records[:n])
	b.records = b.records[n:]
	b.bytes = b.bytes - sizeOf(taken)
	b.updatePause()
	return taken, nil
}

// close resumes fetching, because a pause would outlast the assignment.
func (b *buffer) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.updatePause()
}

func (b *buffer) updatePause() {
	pause := !b.closed && (b.err != nil || b.bytes >= b.limit)
	if pause == b.paused {
		return
	}
	b.paused = pause
	if partition := (map[string][]int32{b.id.topic: {b.id.number}}); pause {
		b.client.PauseFetchPartitions(partition)
	} else {
		b.client.ResumeFetchPartitions(partition)
	}
}

// countWithin returns how many of the first records are needed to reach limit bytes, or else their number.
func countWithin(records []*kgo.Record, limit int) (n int) {
	for bytes := 0; n < len(records) && bytes < limit; n++ {
		bytes += sizeOf(records[n : n+1])
	}
	return n
}

func sizeOf(records []*kgo.Record) (bytes int) {
	const overhead = 64
	for _, r := range records {
		bytes += overhead + len(r.Key) + len(r.Value)
		for _, h := range r.Headers {
			bytes += len(h.Key) + len(h.Value)
		}
	}
	return bytes
}
