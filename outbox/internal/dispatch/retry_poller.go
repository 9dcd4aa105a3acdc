package dispatch

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/sequence"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// slowPolls is the multiple of Config.Poll at which the poller repeats queries that are likely to find
// nothing. It applies to batches while due retries wait for their target, and to passes of blockedLanes.sweep.
const slowPolls = 5

// retryPoller handles a dispatcher's events in failed_messages. It has two jobs:
//
//   - It publishes the failed events that are due for a retry, in batches.
//   - It resumes blocked lanes. An event behind a failed one of its lane has no due time, and gets one
//     when it becomes the first. The poller checks the lanes that this dispatcher has changed, and a sweep
//     finds those that an operator or a crashed dispatcher has left blocked; see blockedLanes.
//
// The poller has its own goroutine, so that slow retries do not delay new events. While idle, it sends no
// statement: the scheduler polls the database for all kinds of work at once, and passes the result to report.
type retryPoller struct {
	relay    *relay // runs the batches
	queue    *retryQueue
	monitor  *sequence.Monitor // checks the sequence that orders the events of a lane in failed_messages
	interval time.Duration     // Config.Poll

	signal chan struct{} // capacity 1; ends the wait in run

	// report sets these from the latest poll, and step clears them.
	retriesDue atomic.Bool
	anyBehind  atomic.Bool // some event waits behind an earlier one of its lane

	nextBatch time.Time // until then, retriesDue alone starts no batch
}

func newRetryPoller(r *relay) *retryPoller {
	queue := &retryQueue{
		store:   r.store,
		targets: r.targets,
		lease:   min(r.cfg.PublishTimeout, time.Hour) + leaseDuration,
		backlog: &retryBacklog{targets: r.targets, batchSize: r.cfg.BatchSize, waiting: map[string]*waitingTopic{}},
	}
	return &retryPoller{relay: r, queue: queue, monitor: r.store.failedMonitor(), interval: r.cfg.Poll, signal: make(chan struct{}, 1)}
}

// report passes on what a poll has found. It is safe for concurrent use.
func (p *retryPoller) report(work pendingWork) {
	p.retriesDue.Store(work.retriesDue)
	p.anyBehind.Store(work.anyBehind)
	p.wake()
}

// wake makes the poller check whether a target has capacity again. It is safe for concurrent use.
func (p *retryPoller) wake() { syncutil.Signal(p.signal) }

// run takes steps until stop is closed. It continues at once after progress, after a delay following an
// error, and otherwise when it is woken.
func (p *retryPoller) run(ctx context.Context, stop <-chan struct{}) {
	var outage backoffState
	progress := true // forces a first batch, which reveals missing privileges at the start
	for !syncutil.Closed(stop) {
		var err error
		lastStepFailed := outage.failures > 0
		progress, err = p.step(ctx, progress || lastStepFailed)
		outage.record(err)
		p.relay.health.record(retrying, err)
		switch {
		case err != nil:
			syncutil.ClosedWithin(stop, time.Until(outage.until))
		case !progress:
			select {
			case <-p.signal:
			case <-stop:
			}
		}
	}
}

// step runs a batch if one is worthwhile or forced, and resumes blocked lanes. It reports whether
// another step is likely to find work.
func (p *retryPoller) step(ctx context.Context, force bool) (progress bool, err error) {
	due := p.retriesDue.Swap(false)
	anyBehind := p.anyBehind.Swap(false)
	pollFoundWork := due && time.Now().After(p.nextBatch)
	if force || pollFoundWork || p.queue.backlog.anyReady() { // anyReady: a target that retries wait for has capacity again
		progress, err = p.dispatch(ctx)
		if err != nil {
			return false, err
		}
	}
	if anyBehind {
		if err := p.relay.blocked.sweep(ctx, p.relay.store, slowPolls*p.interval); err != nil {
			return false, err
		}
	}
	unblocked, err := p.relay.blocked.unblock(ctx, p.relay.store)
	return progress || unblocked > 0, err
}

// dispatch runs one batch of due retries. It reports whether the batch changed a retry, or found a further
// waiting topic: one with more due retries than its target can take. Later batches read past those.
func (p *retryPoller) dispatch(ctx context.Context) (progress bool, err error) {
	if err := p.relay.store.checkSequences(ctx, p.monitor); err != nil {
		return false, err
	}
	if p.relay.health.operator.paused() {
		return false, nil
	}
	if !p.relay.store.knowsFeatures() {
		return false, nil // the last poll failed; a batch would assume that indexes are missing, and postpone retries needlessly
	}
	window := p.relay.detached.reportLoad(p.relay.targets)
	if !window.admitsRetries() {
		return false, nil
	}
	backlog := p.queue.backlog
	waitingBefore := len(backlog.waiting)
	entries, err := p.relay.dispatchBatch(ctx, p.queue)
	p.nextBatch = time.Now().Add(p.interval / 2)
	if len(backlog.waiting) > 0 { // their retries stay due, so every poll reports them
		p.nextBatch = time.Now().Add(slowPolls * p.interval)
	}
	changed := slices.ContainsFunc(entries, func(e *entry) bool { return e.called || e.postponed || e.settled() })
	return changed || len(backlog.waiting) > waitingBefore, err
}
