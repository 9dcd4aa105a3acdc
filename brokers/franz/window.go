package franz

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/internal/syncutil"
)

// window tracks a partition's records from delivery to commit. They are identified by sequence
// numbers, because franz-go may rewind the offset after a broker loses data. It is safe for
// concurrent use.
type window struct {
	limit      int
	changed    chan<- struct{} // signaled when there is more room, or everything is settled
	commitSoon chan<- struct{}

	mu        sync.Mutex
	unsettled []entry // from the first unsettled record on
	settled   mark    // before that record
	committed mark
	end       int64 // the offset after the last readable record
}

type entry struct {
	next    kgo.EpochOffset // what to commit after this record
	settled bool
}

// mark is a position between two records.
type mark struct {
	count  int64 // of the records before it
	offset kgo.EpochOffset
}

// room returns how many more records may be delivered, and whether all delivered ones are settled.
func (w *window) room() (n int, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requestCommit()
	return w.limit - int(w.settled.count-w.committed.count) - len(w.unsettled), len(w.unsettled) == 0
}

// add tracks r and returns its sequence number.
func (w *window) add(r *kgo.Record) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsettled = append(w.unsettled, entry{next: kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}})
	return w.settled.count + int64(len(w.unsettled)) - 1
}

func (w *window) settle(sequence int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsettled[sequence-w.settled.count].settled = true
	for len(w.unsettled) > 0 && w.unsettled[0].settled {
		w.settled = mark{w.settled.count + 1, w.unsettled[0].next}
		w.unsettled = w.unsettled[1:]
	}
	if len(w.unsettled) == 0 {
		syncutil.Signal(w.changed)
	}
	w.requestCommit()
}

// requestCommit requests a commit that frees half of the window, or any part of a full one.
func (w *window) requestCommit() {
	if due := int(w.settled.count - w.committed.count); due > 0 && due+max(due, len(w.unsettled)) >= w.limit {
		syncutil.Signal(w.commitSoon)
	}
}

func (w *window) pendingCommit() (m mark, pending bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.settled, w.settled != w.committed
}

func (w *window) markCommitted(m mark) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.committed = m
	syncutil.Signal(w.changed)
}

func (w *window) setEnd(end int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.end = end
}

// atEnd reports whether every record up to the end is settled.
func (w *window) atEnd() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.settled.count > 0 && w.settled.offset.Offset >= w.end
}

func (w *window) lag() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case len(w.unsettled) > 0:
		return max(0, w.end-w.unsettled[0].next.Offset+1)
	case w.settled.count > 0:
		return max(0, w.end-w.settled.offset.Offset)
	}
	return 0
}
