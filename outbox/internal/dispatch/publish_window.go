package dispatch

import "github.com/ackafter/ackafter/internal/brokerlink"

// The limits of a window, in addition to one full batch for each of Config.Workers.
const (
	// At these limits, a slow target gets one call at a time. One target alone cannot exceed them.
	crowdedCalls, crowdedBatches = 4, 1
	// At these limits, no batch starts.
	fullCalls, fullBatches = 12, 2
	// callsForNew of those calls are left to new events.
	callsForNew = 2
)

// window measures the unconfirmed work of a whole destination. The limit of each target does not bound that work,
// because there may be a routing key per event.
//
// A window counts the detached calls that wait for a busy broker; see brokerlink.CallProgress. A call that waits for a
// stuck target leaves the window, so that it does not block the other targets.
//
// A batch makes one call for all shared targets, but one for each other target. Such a call with few events counts only
// as a part of a call, or a dozen slow targets would fill the window with almost no events. The publisher
// limits the number of those targets, and so the connections.
type window struct {
	workers   int
	batchSize int

	callParts  int // a whole call has brokerlink.FewEvents parts
	events     int // that wait for the broker
	hasRetries bool
	hasBacklog bool
}

// count adds a detached call to w, if it belongs there.
func (w *window) count(c *call) {
	testsOneTarget := c.probe && len(c.permits) == 1 // that target is probably still stuck
	waiting := c.progress.Waiting()
	if testsOneTarget || waiting == 0 {
		return
	}
	if c.shared {
		w.callParts += brokerlink.FewEvents
	} else {
		w.callParts += min(waiting, brokerlink.FewEvents)
	}
	w.events += waiting
	w.hasRetries = w.hasRetries || c.retry
	w.hasBacklog = w.hasBacklog || c.backlog
}

func (w *window) calls() int { return w.callParts / brokerlink.FewEvents }

// crowded reports whether the remaining room must be left to the targets that have no slow call.
func (w *window) crowded() bool {
	return w.calls() >= w.workers+crowdedCalls || w.events/w.batchSize >= w.workers+crowdedBatches
}

// maxBatches returns how many batches of new events may run. Each of them can add a call with a full batch.
func (w *window) maxBatches() int {
	byCalls := w.workers + fullCalls - w.calls()
	byEvents := w.workers + fullBatches - w.events/w.batchSize
	return min(w.workers, byCalls, byEvents)
}

// admitsBacklog reports whether a further batch, beside those that are running, may read held events and skipped topics.
// The end of one call can free a few targets in every shard. Their small calls would fill the window, and no batch would
// then start for a healthy target. Like retries, the backlog always gets one call.
func (w *window) admitsBacklog(running int) bool {
	return !w.hasBacklog || w.calls()+running < w.workers+fullCalls-callsForNew
}

// admitsRetries reports whether a batch of retries may start. Retries always get one call, and get no second one
// in a crowded window, so that neither they nor the new events wait for the other's backlog.
func (w *window) admitsRetries() bool {
	return !w.hasRetries || !w.crowded()
}
