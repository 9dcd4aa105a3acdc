package franz

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/readahead"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// maxBufferBytes is the size at which a buffer is full, if the memory limit has that much room. It does not depend on the
// partition's share: one that resumes has to wait for the long poll of the idle ones, and must not run empty meanwhile.
const maxBufferBytes = 4 << 20

// buffer queues a partition's fetched records. It never blocks, but pauses fetching while it is full or the memory limit
// has no room. It is safe for concurrent use.
type buffer struct {
	client      *kgo.Client
	id          partitionID
	memoryLimit *readahead.MemoryLimit
	account     *readahead.Account
	changed     chan<- struct{}
	rewindSoon  func() // asks the session to apply rewindTo; it does not block

	mu              sync.Mutex
	records         []kgo.Record
	bytes           int
	err             error            // follows the records
	rewindTo        *kgo.EpochOffset // the first dropped record, until the client has returned to it
	behind, starved bool             // see readahead.Demand
	paused, closed  bool
}

func newBuffer(s *session, id partitionID, err error, changed chan<- struct{}) *buffer {
	b := &buffer{client: s.client, id: id, memoryLimit: s.memoryLimit, changed: changed, rewindSoon: s.rewindSoon, err: err}
	b.account = s.memoryLimit.Open(changed, b.giveBack)
	return b
}

// add appends the records of a response, or drops them if the memory limit has no room. end is the end of the log.
func (b *buffer) add(records []*kgo.Record, end int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil || b.rewindTo != nil {
		return
	}
	size := 0
	for _, r := range records {
		size += sizeOf(r)
	}
	if b.account.Hold(size) {
		for _, r := range records {
			b.records = append(b.records, detach(r))
		}
		b.bytes += size
		b.behind = records[len(records)-1].Offset+1 < end
		b.starved = false
	} else {
		b.dropFrom(records[0])
	}
	b.account.EndFetch()
	b.updatePause()
	syncutil.Signal(b.changed)
}

// detach copies r, which would otherwise keep the whole response in memory.
func detach(r *kgo.Record) kgo.Record {
	own := *r
	own.Key = bytes.Clone(r.Key)
	own.Value = bytes.Clone(r.Value)
	own.Headers = slices.Clone(r.Headers)
	for i, h := range own.Headers {
		own.Headers[i].Value = bytes.Clone(h.Value)
	}
	return own
}

// giveBack drops all records, unless they could not be fetched again.
func (b *buffer) giveBack() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.records) == 0 || b.err != nil {
		return
	}
	b.dropFrom(&b.records[0])
	b.records = nil
	b.account.EndFetch()
	b.account.Release(b.bytes)
	b.bytes = 0
	b.updatePause()
	syncutil.Signal(b.changed)
}

func (b *buffer) dropFrom(first *kgo.Record) {
	b.rewindTo = &kgo.EpochOffset{Epoch: first.LeaderEpoch, Offset: first.Offset}
	b.behind = true
}

// pendingRewind returns the position to which the client must return, or nil.
func (b *buffer) pendingRewind() *kgo.EpochOffset {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rewindTo
}

// rewound records that the client is at a result of pendingRewind.
func (b *buffer) rewound(to *kgo.EpochOffset) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rewindTo == to { // otherwise earlier records were dropped meanwhile
		b.rewindTo = nil
	}
	b.updatePause()
}

// fail ends the queue with err.
func (b *buffer) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = cmp.Or(b.err, err)
	b.account.EndFetch()
	b.updatePause()
	syncutil.Signal(b.changed)
}

// resume clears the error of an empty buffer, and lets the client fetch from at.
func (b *buffer) resume(at kgo.EpochOffset) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = nil
	b.rewindTo = &at
	b.behind = true
	b.updatePause()
}

func (b *buffer) isEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.records) == 0
}

// take removes up to n messages, and the transaction markers around them, so that no commit stops before a marker. It returns
// the error from fail once the buffer is empty.
func (b *buffer) take(n int) (taken []kgo.Record, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.updatePause()
	if len(b.records) == 0 {
		b.starved = n > 0
		return nil, b.err
	}
	limit := min(maxSubmitBytes, b.memoryLimit.Share())
	size, count := 0, 0
	for ; count < len(b.records); count++ {
		r := &b.records[count]
		if !r.Attrs.IsControl() {
			if n <= 0 || size >= limit {
				break
			}
			n--
		}
		size += sizeOf(r)
	}
	taken = slices.Clone(b.records[:count])
	clear(b.records[:count])
	b.records = b.records[count:]
	if len(b.records) == 0 {
		b.records = nil // the array may be large
	}
	b.bytes -= size
	b.account.Release(size)
	return taken, nil
}

// close resumes fetching, because a pause would outlast the assignment.
func (b *buffer) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.account.Close()
	b.updatePause()
}

func (b *buffer) updatePause() {
	pause := !b.closed && !b.hasRoom()
	if !b.closed && !pause && b.rewindTo != nil {
		b.rewindSoon() // only now, so that the partitions that wait share one interruption of the client
		pause = true
	}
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

func (b *buffer) hasRoom() bool {
	if b.err != nil || b.bytes >= maxBufferBytes {
		return false
	}
	return b.account.Allow(readahead.Demand{Most: responseBytes(b.memoryLimit.Share()), Behind: b.behind, Starved: b.starved}) > 0
}

func sizeOf(r *kgo.Record) int {
	size := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return size
}
