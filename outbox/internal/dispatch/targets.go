package dispatch

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/util/unwrap"
)

const (
	// maxCalls limits the concurrent calls of a dispatcher, apart from the shared calls of each batch.
	maxCalls = 4096
	// callsPerSlot is how many consecutive calls to a fast target a batch is expected to make.
	callsPerSlot = 16
	// probeCandidates is how many lanes are read for one probe, because some may wait for a retry.
	probeCandidates = 8
	// targetIdleTimeout is how long the state of a target without events is kept.
	targetIdleTimeout = 10 * time.Second
)

// targets decides which calls of the publisher may start. A target is a queue, a partition or a
// webhook receiver. Every call needs a permit from acquire, and returns it to release with its
// outcome. A target grants no permit in three cases:
//
//   - It is busy: it has as many running calls as it allows.
//   - It is paused, because it reported back pressure or was unavailable. From time to time it then
//     grants one permit for a probe, a call with a single event. A successful probe ends the pause.
//   - The dispatcher as a whole has reached its limit of calls or memory.
//
// Before a batch reads events that wait for a target, it asks for the target's capacity, so that it
// does not read events for which it would get no permit.
//
// This state is kept per process. It only saves work: a restarted dispatcher learns it again with
// one call per target. It is safe for concurrent use.
type targets struct {
	workers   int
	batchSize int
	log       *slog.Logger
	local     brokerlink.Local // nil unless the publisher is a local consumer

	suspects suspects     // events that may cause their own uncounted failures
	topics   topicTargets // which topics have several targets

	mu           sync.Mutex
	byName       map[string]*targetState // the targets that are in use, slow or paused
	lastResponse time.Time               // when any target last accepted or rejected an event
	unshared     int                     // permits that count toward maxCalls
	detachedLoad load                    // of the calls that have outlived their batch
	failBucket   failBucket              // limits the events that paused targets move to failed_messages
}

type targetState struct {
	brokers.Target
	calls    int    // permits that are not released yet
	slow     bool   // the last call took longer than a batch waits for it
	pause    *pause // nil while the target is healthy
	lastUsed time.Time
	loggedAt time.Time // of the last pause; no logsample.Throttle, because it also decides whether to log the end
}

// permit allows one call to a target. It must be passed to targets.release.
type permit struct {
	state    *targetState
	unshared bool // it counts toward maxCalls
	probe    bool // the call may have only one event for the target
	slow     bool // the batch should not wait for the call

	// The outcome of the call, which the caller sets before release.
	event     eventName // the last event that the call had for the target
	accepted  bool      // the target confirmed an event
	responded bool      // the target confirmed an event, or rejected that event only
	refusal   error     // why the target must be paused
}

func newTargets(c Config) *targets {
	local, _ := unwrap.Find[brokerlink.Local](c.Publisher)
	return &targets{workers: c.Workers, batchSize: c.BatchSize, log: c.Logger, local: local, byName: map[string]*targetState{}}
}

// acquire returns a permit for one call. If the target's events must wait, it returns nil. If the
// target has been down for long, it may return an error instead, with which one event fails.
func (t *targets) acquire(target brokers.Target) (*permit, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	s := t.byName[target.Name]
	if s == nil {
		s = &targetState{}
		t.byName[target.Name] = s
	}
	s.Target = target
	s.lastUsed = now
	if s.pause != nil && s.pause.failsFast(now) {
		return nil, t.failWithoutCall(s.pause, now)
	}
	if t.freeSlots(s, now) <= 0 {
		return nil, nil
	}
	p := &permit{
		state:    s,
		unshared: !s.Shared || s.Concurrency > 0,
		probe:    s.pause != nil,
		slow:     s.slow && s.Concurrency > 0,
	}
	s.calls++
	if p.unshared {
		t.unshared++
	}
	if p.probe {
		s.pause.probing = true
	}
	return p, nil
}

// failWithoutCall returns the error for one event of a target that is down, or nil if too many have
// failed within the last second. The caller holds t.mu.
func (t *targets) failWithoutCall(p *pause, now time.Time) error {
	if !t.failBucket.take(now) {
		return nil
	}
	return fmt.Errorf("not sent, because the last probe failed: %w", p.cause)
}

// mayMoveToFailed reports whether an event may follow an earlier event of its key to failed_messages
// now. For a paused target that is limited, because the event can wait in the outbox for free.
func (t *targets) mayMoveToFailed(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byName[name]
	if s == nil || s.pause == nil {
		return true
	}
	return t.failBucket.take(time.Now())
}

// freeCalls returns how many more calls the dispatcher may start. The caller holds t.mu.
func (t *targets) freeCalls() int {
	if t.detachedLoad == full {
		return 0
	}
	return maxCalls - t.unshared
}

// freeSlots returns how many more calls s may have, which can be negative. The caller holds t.mu.
func (t *targets) freeSlots(s *targetState, now time.Time) int {
	limit := t.callLimit(s)
	free := min(limit-s.calls, t.freeCalls())
	switch {
	case s.pause == nil:
		return free
	case s.pause.allowsProbe(now):
		return min(free, 1)
	}
	return 0
}

// callLimit returns how many calls s may have at once. The caller holds t.mu.
func (t *targets) callLimit(s *targetState) int {
	switch {
	case s.slow && t.detachedLoad >= halfFull:
		return 1 // leaves room for the fast targets
	case t.local != nil:
		return s.calls + t.local.FreeLanes(s.calls, t.unshared)
	case s.Concurrency > 0:
		return s.Concurrency
	}
	return t.workers + 1 // one call for each batch of new events, and one for retries
}

// release ends a permit, and pauses or resumes its target. Only a probe changes an existing pause,
// because other calls began before it.
func (t *targets) release(p *permit, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	s := p.state
	s.calls--
	s.slow = took > laneWait
	s.lastUsed = now
	if p.unshared {
		t.unshared--
	}
	if p.responded {
		t.lastResponse = now
	}
	if p.probe {
		t.finishProbe(p, now)
	} else if p.refusal != nil && s.pause == nil {
		s.pause = &pause{since: now}
		t.extendPause(s, p.refusal, now)
	}
	nothingToRemember := s.calls == 0 && s.pause == nil && s.Concurrency <= 0 && s.loggedAt.IsZero()
	if nothingToRemember {
		delete(t.byName, s.Name) // there may be a routing key per event
	}
}

// finishProbe extends or ends the pause of the probed target. The caller holds t.mu.
func (t *targets) finishProbe(p *permit, now time.Time) {
	s := p.state
	s.pause.probing = false
	if p.refusal != nil {
		t.extendPause(s, p.refusal, now)
		s.pause.lastProbed = eventName{}
		if errors.Is(p.refusal, brokers.ErrBackPressure) {
			s.pause.lastProbed = p.event
		}
		return
	}
	if !p.responded {
		return // the event was not sent, so another probe may follow at once
	}
	if p.accepted && s.pause.lastProbed != p.event {
		// The target has just rejected one event and accepted another, so the first may be the cause.
		t.suspects.strikeForBackPressure(s.pause.lastProbed)
	}
	pauseWasLogged := !s.loggedAt.Before(s.pause.since)
	if pauseWasLogged {
		t.log.Info("outbox: target resumed", "target", displayName(s.Name), "after", now.Sub(s.pause.since))
	}
	s.pause = nil
}

// extendPause logs at most once a minute. The caller holds t.mu.
func (t *targets) extendPause(s *targetState, cause error, now time.Time) {
	if now.Sub(s.loggedAt) > time.Minute {
		s.loggedAt = now
		t.log.Warn("outbox: target paused", "target", displayName(s.Name), "error", cause)
	}
	s.pause.extend(cause, now)
}

// freeLanes returns how many lanes (the events of one topic and key) are worth reading for a target.
func (t *targets) freeLanes(name string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	lanes, _ := t.capacity(t.byName[name], time.Now())
	return lanes
}

// reserve is like freeLanes, and also returns how many events of each lane to read. A paused target
// offers its capacity to one caller at a time, so that not every shard runs a batch for one probe.
func (t *targets) reserve(name string) (lanes, eventsPerLane int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	s := t.byName[name]
	lanes, eventsPerLane = t.capacity(s, now)
	if lanes == 0 || s == nil || s.pause == nil {
		return lanes, eventsPerLane
	}
	if now.Before(s.pause.reservedUntil) {
		return 0, 0
	}
	s.pause.reserve(now)
	return lanes, eventsPerLane
}

// isSlowReceiver reports whether a target is no broker, and takes only one lane for each free slot.
func (t *targets) isSlowReceiver(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byName[name]
	return s != nil && s.Concurrency > 0 && s.slow && s.pause == nil
}

// localHasReserve reports whether the publisher is a local consumer that needs no further events for now.
func (t *targets) localHasReserve() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.local != nil && t.local.HasReserve(t.unshared)
}

// lacksProbe reports whether a paused target has long been waiting for an event to probe it with.
func (t *targets) lacksProbe(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byName[name]
	return s != nil && s.pause != nil && s.pause.allowsProbe(time.Now().Add(-2*maxPause))
}

// capacity estimates what a target can take. s is nil for an unknown target. The caller holds t.mu.
func (t *targets) capacity(s *targetState, now time.Time) (lanes, eventsPerLane int) {
	if s == nil {
		return min(t.batchSize, max(t.freeCalls(), 0)), t.batchSize
	}
	if s.pause != nil {
		return t.pausedCapacity(s, now)
	}
	free := t.freeSlots(s, now)
	switch {
	case free <= 0:
		return 0, 0
	case s.Concurrency <= 0: // one call takes the whole batch
		return t.batchSize, t.batchSize
	case s.slow: // one call per slot
		return free, callsPerSlot
	default:
		return min(free, t.batchSize) * callsPerSlot, maxLaneEvents
	}
}

// pausedCapacity is capacity for a paused target: candidates for a probe, or events that fail without a call.
func (t *targets) pausedCapacity(s *targetState, now time.Time) (lanes, eventsPerLane int) {
	tokens := t.failBucket.available(now)
	switch {
	case s.pause.failsFast(now) && tokens >= minFailBatch:
		return tokens, callsPerSlot
	case t.freeSlots(s, now) > 0:
		return probeCandidates, 1
	}
	return 0, 0
}

// markSlow records that the call of p is still running at the end of its batch.
func (t *targets) markSlow(p *permit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p.state.slow = true
}

// setLoad records how close the calls that have outlived their batch are to their limits.
func (t *targets) setLoad(l load) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.detachedLoad = l
}

// anyRespondedRecently reports whether some target has responded within the longest delay between probes.
func (t *targets) anyRespondedRecently() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.lastResponse) < maxPause
}

// pausedFor returns how long a target has been paused, or zero.
func (t *targets) pausedFor(name string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byName[name]
	if s == nil || s.pause == nil {
		return 0
	}
	return time.Since(s.pause.since)
}

// prune forgets targets without events, such as those that another dispatcher has drained.
func (t *targets) prune() {
	t.mu.Lock()
	defer t.mu.Unlock()
	cutoff := time.Now().Add(-targetIdleTimeout)
	maps.DeleteFunc(t.byName, func(_ string, s *targetState) bool {
		return s.calls == 0 && s.lastUsed.Before(cutoff) && (s.pause == nil || s.pause.nextProbe.Before(cutoff))
	})
}

// hasReceivers reports whether some target with recent events is neither a broker nor a local consumer.
func (t *targets) hasReceivers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.byName {
		if s.Concurrency > 0 {
			return t.local == nil
		}
	}
	return false
}

// describe adds the paused targets to h. The dispatcher counts as paused only while a broker accepts
// nothing; the receiver of one customer must not fail a readiness probe.
func (t *targets) describe(h *consumer.Health) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var oldest *targetState
	for _, s := range t.byName {
		if s.pause == nil {
			continue
		}
		h.Streams = append(h.Streams, consumer.StreamHealth{Name: displayName(s.Name), Advanced: s.pause.since})
		if oldest == nil || s.pause.since.Before(oldest.pause.since) {
			oldest = s
		}
	}
	slices.SortFunc(h.Streams, func(a, b consumer.StreamHealth) int { return strings.Compare(a.Name, b.Name) })
	if oldest == nil || h.State != consumer.Running {
		return
	}
	h.Reason = fmt.Sprintf("target %q is paused (%d in total): %v", displayName(oldest.Name), len(h.Streams), oldest.pause.cause)
	isBroker := oldest.Concurrency <= 0
	if isBroker && time.Since(t.lastResponse) > 2*maxPause {
		h.State = consumer.Paused
		h.Since = oldest.pause.since
	}
}

// displayName reduces a topic that is a URL to its host, because the rest may hold secrets.
func displayName(name string) string {
	if u, err := url.Parse(name); err == nil && u.Host != "" {
		return u.Host
	}
	return name
}
