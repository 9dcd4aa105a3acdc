package dispatch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/util/unwrap"
)

const (
	// batchWait is how long a batch starts calls and waits for them. Calls that take longer are
	// detached: they continue after the batch has committed.
	batchWait = 100 * time.Millisecond
	// laneWait replaces batchWait for targets with Target.Concurrency. It is short because one such
	// target with a backlog uses the whole wait in each of the 16 shards, and delays all others.
	laneWait = 20 * time.Millisecond
)

// fanout runs the publisher's calls for one batch, each in its own goroutine, so that a slow target
// (a queue, partition or webhook receiver) does not delay the others.
//
// A batch calls start and then awaitFast. If calls are still running after that, the batch either
// detaches them or calls awaitAll. When a call is collected, its results are stored in its entries:
// each becomes confirmed, failed, or deferred to a later batch.
//
// Only the batch's goroutine may use a fanout.
type fanout struct {
	cfg         *Config
	targets     *targets // grants the permit that each call needs
	health      *health
	schedule    retrySchedule
	undelivered func(context.Context, string) (bool, error)

	queued   map[string][]*call // by target name: calls that wait for a permit
	running  map[*call]bool     // calls that have started and are not collected yet
	awaited  map[*call]bool     // those of running that awaitFast waits for
	finished chan *call         // receives each call when the publisher has returned

	outage error // the first failure that no single event or target caused
}

// start divides the pending entries into calls, and starts those that their targets allow.
func (f *fanout) start(ctx context.Context, entries []*entry) {
	f.running = map[*call]bool{}
	f.awaited = map[*call]bool{}
	f.finished = make(chan *call, len(entries))

	f.targets.suspects.isolate(entries)
	for _, e := range entries {
		f.resolveTarget(e)
	}
	f.targets.topics.record(entries)

	plan := planCalls(entries, f.targets, f.schedule)
	for _, c := range plan.permitted {
		f.launch(ctx, c)
	}
	f.queued = plan.queued
	for target := range f.queued {
		f.startQueued(ctx, target)
	}
}

// resolveTarget asks the publisher for the target of e. If the publisher panics, e gets a call of
// its own, which fails with that panic.
func (f *fanout) resolveTarget(e *entry) {
	defer func() {
		if v := recover(); v != nil {
			e.targetErr = publisherPanic(f.cfg, v)
			e.alone = true
		}
	}()
	e.target = brokers.Target{Name: e.Topic, Shared: true}
	if targeter, ok := unwrap.Find[brokers.Targeter](f.cfg.Publisher); ok {
		e.target = targeter.Target(&e.Message)
	}
}

// startQueued starts a target's queued calls until it grants no further permit.
func (f *fanout) startQueued(ctx context.Context, target string) {
	for len(f.queued[target]) > 0 {
		c := f.queued[target][0]
		first := c.entries[0]
		granted, unavailable := f.targets.acquire(first.target)
		if granted == nil && unavailable == nil {
			return // the target is busy or paused
		}
		f.queued[target] = f.queued[target][1:]
		if unavailable != nil {
			first.fail(unavailable, f.schedule)
			continue
		}
		if granted.probe { // one event tests whether a paused target has recovered
			c.entries = []*entry{first}
		}
		c.permits = map[string]*permit{target: granted}
		f.launch(ctx, c)
	}
}

// launch starts the goroutine of a call that has its permits.
func (f *fanout) launch(ctx context.Context, c *call) {
	if len(c.entries) == 0 {
		_ = c.finish(f.targets, f.schedule) // only releases the permits
		return
	}
	for _, e := range c.entries {
		e.state = inFlight
		e.called = true
		c.backlog = c.backlog || e.hasWaited
	}
	f.running[c] = true
	if !c.firstPermit().slow { // waiting for a target that is known to be slow would only delay the batch
		f.awaited[c] = true
	}
	c.retry = c.entries[0].failedID != ""
	c.shared = c.entries[0].target.Shared // a window must not read the entries, which settleDetached replaces
	c.progress.Undelivered = f.undelivered
	c.began = time.Now()
	c.done = make(chan struct{})
	go runAndReport(ctx, c, f.cfg, f.health, f.finished)
}

// runAndReport is not a method of fanout, because a slow call must not retain the whole batch.
func runAndReport(ctx context.Context, c *call, cfg *Config, h *health, finished chan<- *call) {
	defer func() { finished <- c }() // also if the publisher calls runtime.Goexit
	c.run(ctx, cfg, h)
}

// collect stores the results of a finished call in its entries, and releases its permits.
func (f *fanout) collect(c *call) {
	delete(f.running, c)
	delete(f.awaited, c)
	outage := c.finish(f.targets, f.schedule)
	f.outage = cmp.Or(f.outage, outage)
}

// awaitFast collects calls as they finish, and starts queued calls in their place, for up to
// batchWait or laneWait. It returns the calls that are still running.
func (f *fanout) awaitFast(ctx context.Context) []*call {
	wait := batchWait
	if len(f.queued) > 0 {
		wait = laneWait
	}
	f.collectFor(ctx, wait)
	for len(f.finished) > 0 {
		f.collect(<-f.finished)
	}
	for c := range f.running {
		// A call that began just before the timeout says nothing about its target.
		if time.Since(c.began) > wait/2 {
			f.targets.markSlow(c.firstPermit())
		}
	}
	return slices.Collect(maps.Keys(f.running))
}

// collectFor returns when no awaited call is left, or after wait.
func (f *fanout) collectFor(ctx context.Context, wait time.Duration) {
	timeout := time.After(wait)
	for len(f.awaited) > 0 {
		select {
		case c := <-f.finished:
			f.collect(c)
			if f.outage == nil {
				f.startQueued(ctx, c.entries[0].target.Name)
			}
		case <-timeout:
			return
		}
	}
}

// awaitAll collects the running calls, and starts no others. It returns false if stop is closed first.
func (f *fanout) awaitAll(stop <-chan struct{}) bool {
	for len(f.running) > 0 {
		select {
		case c := <-f.finished:
			f.collect(c)
		case <-stop:
			return false
		}
	}
	return true
}
