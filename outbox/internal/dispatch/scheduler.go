package dispatch

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/sequence"
	"github.com/ackafter/ackafter/internal/postgres/wakeup"
	"github.com/ackafter/ackafter/internal/util/logsample"
	"github.com/ackafter/ackafter/internal/util/sharedpoll"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// minPollInterval is the poll interval of a busy dispatcher. It lets events accumulate into batches.
const minPollInterval = 2 * time.Millisecond

// foreignPolls is the multiple of Config.Poll for which a dispatcher expects more events from other processes.
const foreignPolls = 10

// maxHeldInPoll is how many held events of a shard a poll passes to find an unread one. With more, a batch looks for
// that, and moves the shard's position past them.
const maxHeldInPoll = 16

// scheduler polls for shards with events and starts their batches round-robin. One goroutine owns it.
type scheduler struct {
	cfg          Config
	store        *store
	relay        *relay
	health       *health
	retries      *retryPoller
	scheduledDue chan<- struct{}

	wake      <-chan struct{} // see Dispatcher.Wake
	callEnded chan struct{}   // a detached call has been settled
	demand    <-chan struct{} // a local consumer may take more events; nil for other publishers

	ownWrites *wakeup.Subscription
	idlePolls *sharedpoll.Clock

	watermark lowWatermark
	monitors  []*sequence.Monitor
	shards    [shards]shardState
	lastShard int // round-robin position
	running   int
	results   chan batchResult

	lastPoll     time.Time
	lastFullPoll time.Time
	lastFound    time.Time     // when a poll last found new events
	lastForeign  time.Time     // when a batch last published an event that only a poll had announced
	interval     time.Duration // from lastPoll to the next poll
	busyInterval time.Duration // the interval after a batch; it follows the rate of new events
	pollBackoff  backoffState
	sawBlocked   bool // a batch has met blocked lanes since the last poll
	mustVerify   bool // the next poll must be a full one
	indexWarning logsample.Throttle

	rowSecurityChecked time.Time // zero if the next poll must check
}

type shardState struct {
	backoffState
	reader   *shardReader // belongs to the batch while running
	running  bool
	selected map[string]int // by target: the number of held lanes that the running batch reads

	oldest    int64 // its lowest sequence value at the last poll
	hasNew    bool  // the shard may have rows that no batch has read
	written   bool  // this process has written to it since its last batch began
	ownBatch  bool  // written, as of the start of the running batch
	checkHeld bool  // the targets of its held events may have capacity
	lastBatch time.Time

	firstPlace place // see heldIndex.firstPlace; only set for a local consumer
}

type batchResult struct {
	shard      int
	events     int  // that were read for the first time, or have left the outbox
	hasMore    bool // the batch has left rows unread
	sentNew    bool // it has passed a new event to the publisher
	skipped    bool // it did not get its shard
	anyBlocked bool // see shardQueue
	err        error
}

func newScheduler(r *relay, wake <-chan struct{}, own *wakeup.Subscription, retries *retryPoller, scheduledDue chan<- struct{}) *scheduler {
	s := &scheduler{
		cfg:          r.cfg,
		store:        r.store,
		relay:        r,
		health:       r.health,
		wake:         wake,
		retries:      retries,
		scheduledDue: scheduledDue,
		ownWrites:    own,
		callEnded:    make(chan struct{}, 1),
		lastShard:    rand.N(shards),
		results:      make(chan batchResult),
		mustVerify:   true,
		monitors:     []*sequence.Monitor{r.store.outboxMonitor(), r.store.failedMonitor()},
	}
	if local := r.targets.local; local != nil {
		s.demand = local.Demand()
	}
	s.resetReaders()
	return s
}

func (s *scheduler) resetReaders() {
	for i := range s.shards {
		s.shards[i].reader = &shardReader{}
	}
}

func (s *scheduler) run(ctx context.Context, stop <-chan struct{}) {
	s.idlePolls = sharedpoll.Join(ctx, "events")
	written := s.ownWrites.Written
	var accumulated <-chan time.Time
	for !syncutil.Closed(stop) {
		s.startBatches(ctx)
		select {
		case r := <-s.results:
			s.finish(r)
		case <-s.wake:
			s.interval = minPollInterval
		case <-written:
			s.markWritten(s.ownWrites.Take())
			written = nil // so that further events accumulate into batches
			accumulated = time.After(minPollInterval)
		case <-accumulated:
			written = s.ownWrites.Written
		case <-s.callEnded:
			s.recheckHeld()
		case <-s.demand:
			s.recheckHeld()
		case <-time.After(s.untilNextPoll()):
			s.poll(ctx)
		case <-stop:
		}
	}
	for s.running > 0 {
		s.finish(<-s.results)
	}
}

// markWritten starts batches for the events of this process, which need no poll to be found.
func (s *scheduler) markWritten(written wakeup.Shards) {
	for i := range s.shards {
		s.shards[i].written = s.shards[i].written || written.Has(i)
	}
}

// recheckHeld lets each shard offer its held events again, which needs no poll.
func (s *scheduler) recheckHeld() {
	for i := range s.shards {
		s.shards[i].checkHeld = true
	}
}

func (s *scheduler) untilNextPoll() time.Duration {
	interval := s.interval
	if s.running == s.cfg.Workers && !s.watermark.awaitsFirstStep() {
		interval = s.cfg.Poll // keep polling, or busy shards would starve the others
	}
	next := s.lastPoll.Add(interval)
	if s.sharesPolls() {
		next = s.idlePolls.Next(s.lastPoll, s.cfg.Poll)
	}
	return max(time.Until(next), time.Until(s.pollBackoff.until))
}

// sharesPolls reports whether the polls have slowed down to Config.Poll, and the app has other dispatchers.
func (s *scheduler) sharesPolls() bool {
	return s.interval == s.cfg.Poll && s.pollBackoff.failures == 0 && s.idlePolls.IsShared()
}

func (s *scheduler) poll(ctx context.Context) {
	err := s.findWork(ctx)
	if err != nil {
		s.resetReaders()
		s.mustVerify = true
		s.rowSecurityChecked = time.Time{} // the next poll may reach another server
	}
	s.interval = min(max(2*s.interval, minPollInterval), s.cfg.Poll)
	s.lastPoll = time.Now()
	s.pollBackoff.record(err)
	s.health.record(polling, err)
}

// findWork polls once, and tells the shards and the other goroutines what is waiting for them.
func (s *scheduler) findWork(ctx context.Context) error {
	request := s.nextRequest()
	work, err := s.query(ctx, request)
	if err != nil {
		return err
	}
	s.warnAboutIndexes()
	if work.retriesDue || work.anyBehind {
		s.retries.report(work)
	}
	foundNew := s.markReady(work)
	// Own events are not among the new ones. Their batches check the outbox's sequence, but not that of failed_messages.
	if foundNew || s.sawBlocked || work.suspicious || request.mode != quickPoll {
		s.sawBlocked = false
		if err := s.store.checkSequences(ctx, s.monitors...); err != nil {
			return err
		}
	}
	if err := s.checkRowSecurity(ctx); err != nil {
		return err
	}
	if work.scheduledDue {
		syncutil.Signal(s.scheduledDue)
	} else {
		s.health.record(enqueuing, nil)
	}
	return nil
}

// query runs a poll, and discards what the scheduler has cached if the server or its tables have changed.
func (s *scheduler) query(ctx context.Context, request pollRequest) (pendingWork, error) {
	before := s.watermark
	featuresBefore := s.store.features()
	work, err := s.store.poll(ctx, &s.watermark, request)
	replaced := s.watermark.epoch != before.epoch || s.watermark.lastAllocated < before.lastAllocated
	if replaced {
		for _, m := range s.monitors {
			m.Invalidate()
		}
	}
	if err != nil {
		return pendingWork{}, err
	}
	positionsInvalid := replaced || s.watermark.stableSeq < before.stableSeq
	if positionsInvalid || s.store.features() != featuresBefore {
		s.resetReaders()
	}
	s.mustVerify = work.suspicious
	if request.mode != quickPoll {
		s.lastFullPoll = time.Now()
	}
	return work, nil
}

// nextRequest chooses the cheapest poll that suffices.
func (s *scheduler) nextRequest() pollRequest {
	request := pollRequest{mode: quickPoll, shared: s.sharesPolls()}
	request.unreadFrom, request.held = s.unreadFrom()
	w := &s.watermark
	unstable := w.lastAllocated - w.stableSeq
	pollElapsed := time.Since(s.lastFullPoll) >= s.cfg.Poll
	switch {
	case unstable >= watermarkStep && (pollElapsed || w.lastAllocated != w.candidate):
		request.mode = pollWithWriters
	case unstable > 0 && pollElapsed && s.anyHeld():
		// Shards with held events look for late commits until their position is stable.
		request.mode = pollWithWriters
	case s.mustVerify:
		request.mode = fullPoll
	}
	return request
}

func (s *scheduler) rowSecurityDue() bool {
	return s.store.features().rowSecurity && time.Since(s.rowSecurityChecked) >= rowSecurityInterval
}

// checkRowSecurity reports hidden events in Health. It returns an error if nothing may be published.
func (s *scheduler) checkRowSecurity(ctx context.Context) (err error) {
	var hidden error
	if s.store.features().rowSecurity {
		if !s.rowSecurityDue() {
			return nil
		}
		hidden, err = s.store.checkRowSecurity(ctx)
		s.rowSecurityChecked = time.Now()
	}
	s.health.record(checkingRowSecurity, hidden)
	return err
}

func (s *scheduler) warnAboutIndexes() {
	if s.store.features().topicIndexes || !s.indexWarning.Allow(logsample.Once) {
		return
	}
	s.cfg.Logger.Warn("outbox: the indexes by topic are not built yet, so one topic's backlog can delay the others", "remedy", "run `ackafter migrate`")
}

// anyHeld reports whether a shard between batches has events that wait for their target.
func (s *scheduler) anyHeld() bool {
	return slices.ContainsFunc(s.shards[:], func(shard shardState) bool { return !shard.running && !shard.reader.empty() })
}

// unreadFrom returns where the unread rows of each shard with held events begin, and emptyShard for
// the other shards. held has rows from there on that are not unread.
func (s *scheduler) unreadFrom() (from, held []int64) {
	from = slices.Repeat([]int64{emptyShard}, shards)
	for i := range s.shards {
		shard := &s.shards[i]
		switch {
		case shard.running || shard.reader.empty():
		case time.Since(shard.lastBatch) >= s.cfg.Poll:
			from[i] = shard.reader.main.floor // includes late commits
			if skip := shard.reader.main.skip; len(skip) <= maxHeldInPoll {
				held = append(held, skip...)
			}
		default:
			from[i] = shard.reader.lastSeen + 1
		}
	}
	return from, held
}

// markReady records which shards need a batch, and reports whether any has new events.
func (s *scheduler) markReady(work pendingWork) (foundNew bool) {
	if s.running == 0 {
		s.lastShard = rand.N(shards) // otherwise the same shard would always get a target's free slot
	}
	for i, oldest := range work.oldest {
		shard := &s.shards[i]
		shard.oldest = oldest
		shard.checkHeld = oldest != emptyShard
		switch {
		case oldest == emptyShard:
			s.markEmpty(i)
		case shard.running:
			shard.hasNew = true
		case slices.Contains(work.leased, int16(i)):
			shard.hasNew = false
		case shard.reader.empty():
			shard.hasNew = true
		default:
			// Only a batch learns that another dispatcher's lease has ended.
			leaseMayHaveEnded := len(shard.reader.leased) > 0 && time.Since(shard.lastBatch) >= s.cfg.Poll
			shard.hasNew = shard.hasNew || work.unread[i] != emptyShard || leaseMayHaveEnded
		}
		foundNew = foundNew || shard.hasNew
	}
	if foundNew {
		// Under a trickle of events, polling at the shortest interval would mostly find nothing.
		s.busyInterval = max(min(time.Since(s.lastFound)/4, s.cfg.Poll/8), minPollInterval)
		s.lastFound = time.Now()
	}
	return foundNew
}

func (s *scheduler) markEmpty(i int) {
	shard := &s.shards[i]
	shard.hasNew = false
	shard.reader = &shardReader{}
	shard.firstPlace = place{}
	if shard.failures > 0 {
		shard.record(nil) // another dispatcher has drained the shard
		s.health.record(i, nil)
	}
}

func (s *scheduler) startBatches(ctx context.Context) {
	if s.health.operator.paused() {
		return
	}
	if s.pollBackoff.failures > 0 {
		return // the last poll failed, or found a faulty sequence
	}
	window := s.relay.detached.reportLoad(s.relay.targets) // a call may have stalled since the last report
	// The shards compete for the few keys that a local consumer takes, so an unlucky one could lose for
	// as long as there is a backlog. The last worker is left to the others.
	if i, found := s.longestWaiting(); found && s.running < s.cfg.Workers-1 && s.shards[i].ready() {
		s.startBatch(ctx, i, window)
	}
	for n := 0; n < shards && s.running < window.maxBatches(); n++ {
		s.lastShard = (s.lastShard + 1) % shards
		if s.shards[s.lastShard].ready() {
			s.startBatch(ctx, s.lastShard, window)
		}
	}
}

// ready reports whether a batch of the shard may start, and may have something to do.
func (shard *shardState) ready() bool {
	return (shard.hasNew || shard.written || shard.checkHeld) && !shard.running && !time.Now().Before(shard.until)
}

// longestWaiting returns the shard of the key that has waited longest for a local consumer.
func (s *scheduler) longestWaiting() (longest int, found bool) {
	for i := range s.shards {
		p := s.shards[i].firstPlace
		if p.isTaken() && (!found || p.isBefore(s.shards[longest].firstPlace)) {
			longest, found = i, true
		}
	}
	return longest, found
}

// startBatch starts a batch of shard i, unless it would have nothing to read.
func (s *scheduler) startBatch(ctx context.Context, i int, w window) {
	shard := &s.shards[i]
	reader := shard.reader
	reader.held.requeue(func(lane int64) bool { return reader.leased[lane] || s.relay.detached.has(lane) })
	from := s.watermark.cursor(i)
	size := s.cfg.BatchSize
	if shard.lastBatch.IsZero() && from.isFarAhead(shard.oldest, 5*size) { // a small backlog is not worth another batch
		size = min(size, sampleSize) // the backlog at a start may belong to a dead target
	}
	hasNew := shard.hasNew || shard.written
	plan, worthwhile := reader.plan(s.relay.targets, s.capacity, from, size, hasNew, w.admitsBacklog(s.running))
	if !worthwhile {
		// A running batch may free its slots, or leave them unused, so the shard asks again when that has ended.
		shard.checkHeld = s.running > 0
		return
	}
	shard.checkHeld = false
	shard.ownBatch = shard.written
	shard.written = false
	shard.selected = plan.selected.lanesByTarget()
	shard.running = true
	shard.lastBatch = time.Now()
	s.running++
	q := &shardQueue{store: s.store, from: from, features: s.store.features(), reader: reader, plan: plan}
	go func() {
		_, err := s.relay.dispatchBatch(ctx, q)
		s.results <- q.end(err)
	}()
}

// capacity is a capacityFunc that leaves out the slots of a slow receiver that running batches are about to fill.
// Otherwise several shards would run a batch for each free slot, and all but one would hand over nothing.
func (s *scheduler) capacity(target string) (lanes, eventsPerLane int) {
	lanes, eventsPerLane = s.relay.targets.reserve(target)
	if !s.relay.targets.isSlowReceiver(target) {
		return lanes, eventsPerLane
	}
	for i := range s.shards {
		shard := &s.shards[i]
		if shard.running && time.Since(shard.lastBatch) < batchWait { // a stalled batch must not stop the other shards
			lanes -= shard.selected[target]
		}
	}
	return max(lanes, 0), eventsPerLane
}

func (s *scheduler) finish(r batchResult) {
	shard := &s.shards[r.shard]
	s.running--
	shard.running = false
	shard.hasNew = r.hasMore && r.events > 0
	shard.checkHeld = shard.checkHeld || r.events > 0
	if s.relay.targets.local != nil {
		shard.firstPlace = shard.reader.held.firstPlace()
	}
	s.adjustInterval(shard, r)
	s.sawBlocked = s.sawBlocked || r.anyBlocked
	if r.events > 0 || r.err != nil { // an empty batch does not show that the broker has recovered
		shard.record(r.err)
		s.health.record(r.shard, r.err)
	}
}

// adjustInterval brings the next poll forward if the batch r of shard suggests that it would find events.
func (s *scheduler) adjustInterval(shard *shardState, r batchResult) {
	// A poll can see an event of this process before its commit has returned.
	mayBeOwn := shard.ownBatch || shard.written || s.ownWrites.Peek().Has(r.shard)
	if r.sentNew && !mayBeOwn {
		s.lastForeign = time.Now()
	}
	othersWrite := time.Since(s.lastForeign)/foreignPolls < s.cfg.Poll
	// A local consumer that is behind could not take the events that faster polls would find.
	behind := s.relay.targets.local != nil && len(shard.reader.held.waiting) > 0
	switch {
	case r.skipped && shard.ownBatch: // the dispatcher that has the shard may have read it before the write
		s.interval = minPollInterval
	case r.events > 0 && othersWrite && !behind:
		s.interval = min(s.interval, s.busyInterval)
	}
}
