package outbox

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/sequence"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// slowPolls is the multiple of Config.Poll at which the poller repeats queries that are likely to
// find nothing: the read beside a backlog of due retries, and the sweep of blocked lanes.
const slowPolls = 5

// retryPoller publishes failed events when they are due. It runs in its own goroutine, so that slow
// retries do not delay new events. It sends no statement until the scheduler's poll reports work.
type retryPoller struct {
	relay    *relay
	queue    *retryQueue
	monitor  *sequence.Monitor
	interval time.Duration // Config.Poll

	signal     chan struct{} // capacity 1
	retriesDue atomic.Bool
	anyBehind  atomic.Bool

	nextBatch time.Time // until then, retriesDue alone starts no batch
}

func newRetryPoller(r *relay) *retryPoller {
	monitor := r.store.failedMonitor()
	monitor.OnUnreadable = func(grant string) {
		r.cfg.Logger.Warn("outbox: cannot check the sequence that orders retries", "remedy", grant)
	}
	queue := &retryQueue{
		store:   r.store,
		targets: r.targets,
		lease:   min(r.cfg.PublishTimeout, time.Hour) + leaseDuration,
		backlog: &retryBacklog{targets: r.targets, batchSize: r.cfg.BatchSize, waiting: map[string]*waitingTopic{}},
	}
	return &retryPoller{relay: r, queue: queue, monitor: monitor, interval: r.cfg.Poll, signal: make(chan struct{}, 1)}
}

// report passes on what a poll has found. It is safe for concurrent use.
func (p *retryPoller) report(work pendingWork) {
	p.retriesDue.Store(work.retriesDue)
	p.anyBehind.Store(work.anyBehind)
	p.wake()
}

// wake makes the poller check whether a target has capacity again. It is safe for concurrent use.
func (p *retryPoller) wake() { syncutil.Signal(p.signal) }

func (p *retryPoller) run(ctx context.Context, stop <-chan struct{}) {
	var outage backoffState
	progress := true // the first step reports missing privileges
	for !syncutil.Closed(stop) {
		var err error
		progress, err = p.step(ctx, progress || outage.waits != nil)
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
	if force || (due && time.Now().After(p.nextBatch)) || p.queue.backlog.anyReady() {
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

// dispatch runs one batch, and reports whether it changed a retry or the list of waiting topics.
func (p *retryPoller) dispatch(ctx context.Context) (progress bool, err error) {
	if err := p.relay.store.checkSequences(ctx, p.monitor); err != nil {
		return false, err
	}
	if p.relay.health.operator.paused() {
		return false, nil
	}
	if !p.relay.store.knowsFeatures() {
		return false, nil // the batch would postpone retries that can wait for free
	}
	backlog := p.queue.backlog
	waitingBefore := len(backlog.waiting)
	entries, err := p.relay.dispatchBatch(ctx, p.queue)
	p.nextBatch = time.Now().Add(p.interval / 2)
	if len(backlog.waiting) > 0 { // the poll then always finds due retries
		p.nextBatch = time.Now().Add(slowPolls * p.interval)
	}
	changed := slices.ContainsFunc(entries, func(e *entry) bool { return e.called || e.postponed || e.settled() })
	return changed || len(backlog.waiting) > waitingBefore, err
}
