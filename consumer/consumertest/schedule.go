package consumertest

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// reorderFault is the only fault that may fail a handler because its result depends on the order of the messages.
const reorderFault = "reordered_across_keys"

// handlingOrder records the order in which the handlers of a run return. A handler still holds its locks at that time,
// so two that lock the same row take effect in this order. It is safe for concurrent use.
type handlingOrder struct {
	mu    sync.Mutex
	count int
	last  map[string]int // the count after the last attempt, by message ID
}

func (h *handlingOrder) add(ids []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.last == nil {
		h.last = map[string]int{}
	}
	for _, id := range ids {
		h.count++
		h.last[id] = h.count
	}
}

// sorted returns the indexes of ids in the recorded order. Messages that only a killed process has handled come first.
func (h *handlingOrder) sorted(ids map[int]string) []int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.SortedFunc(maps.Keys(ids), func(a, b int) int {
		return cmp.Or(cmp.Compare(h.last[ids[a]], h.last[ids[b]]), cmp.Compare(a, b))
	})
}

// idsByIndex returns the IDs of messages that were handled one at a time.
func idsByIndex(all []*invocation) map[int]string {
	ids := map[int]string{}
	for _, inv := range all {
		ids[inv.indexes[0]] = inv.ids[0]
	}
	return ids
}

// rerunInSameOrder returns the outcome of handling the messages one at a time and without faults, in the order of r.
func (r *run) rerunInSameOrder() *outcome {
	fx := r.fixture
	indexes := r.order.sorted(fx.handledIDs)
	if slices.IsSorted(indexes) {
		return fx.baseline
	}
	defer r.StartTimeout() // the other run may take all the time of this one
	source := newSource()
	for _, i := range indexes {
		source.add(fx.Messages[i])
	}
	again := fx.newRun(r.T)
	again.process(workerOptions{single: true, source: source})
	return again.outcome()
}

// rerunBlamesSchedule reports whether r's batches could make a correct handler end with o instead of the
// baseline. They let messages overtake each other.
func (r *run) rerunBlamesSchedule(o *outcome) bool {
	fx := r.fixture
	if o.newlySetAside(fx.baseline.setAside) != "" { // a message may have come too early, or have met a busy lock
		return true
	}
	if fx.diff(fx.baseline, o) == "" { // only nulls differ, as when a batch merges an insert and an update
		return true
	}
	return fx.diff(fx.baseline, r.rerunInSameOrder()) != ""
}
