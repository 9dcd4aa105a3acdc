package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
)

var errGoexit = errors.New("the publisher called runtime.Goexit")

// call is one call of Publish. A fanout starts run in a new goroutine. Once done is closed, the batch
// calls finish, which turns the results into states of the entries and outcomes of the permits.
//
// A slow call may be detached: it continues after its batch has committed, and relay.settleDetached
// calls finish instead.
type call struct {
	entries []*entry
	permits map[string]*permit // by target
	probe   bool               // it tests paused targets, with one event for each
	retry   bool               // its events are in failed_messages
	backlog bool               // one of its events has waited for its target
	shared  bool               // its targets have Target.Shared
	began   time.Time
	id      int64 // zero unless the call is detached

	progress brokerlink.ProgressWatch

	done chan struct{}
	// These are valid once done is closed.
	results  []error // one per entry, or nil if every event was confirmed
	fault    error   // the call failed as a whole, for example with a panic; overrides results
	took     time.Duration
	canceled bool // by a shutdown
}

// run calls the publisher. It does not modify the entries, which the batch may still be reading.
func (c *call) run(ctx context.Context, cfg *Config, h *health) {
	defer close(c.done)
	ctx, cancel := context.WithTimeout(ctx, cfg.callLimit(cfg.PublishTimeout))
	defer cancel()
	endTracking := h.trackCall(ctx, c.entries[0].ID)
	defer endTracking()
	defer func() {
		c.took = time.Since(c.began)
		c.canceled = errors.Is(ctx.Err(), context.Canceled)
		if v := recover(); v != nil {
			c.fault = publisherPanic(cfg, v)
		}
	}()
	ms := make([]*consumer.Message, len(c.entries))
	for i, e := range c.entries {
		ms[i] = &e.Message
	}
	if c.entries[0].targetErr != nil { // such an entry is always alone in its call
		c.fault = c.entries[0].targetErr
		return
	}
	// recover does not detect runtime.Goexit, so the fault is set first, and cleared if Publish returns.
	c.fault = errGoexit
	c.results = publishObserved(brokerlink.WithProgressWatch(ctx, &c.progress), cfg, ms)
	c.fault = nil
	for _, result := range c.results {
		if result != nil && !errors.Is(result, brokers.ErrNotSent) {
			// An error that holds a nil pointer may panic when it is used. That must happen here,
			// where the panic is recovered, and not later in finish.
			_ = result.Error()
		}
	}
	tried := func(result error) bool { return !errors.Is(result, brokers.ErrNotSent) }
	switch {
	case c.results == nil: // every event was confirmed
	case len(c.results) != len(ms):
		c.fault = fmt.Errorf("%T has returned %d results for %d events", cfg.Publisher, len(c.results), len(ms))
	case ctx.Err() != nil && !slices.ContainsFunc(c.results, tried):
		c.fault = fmt.Errorf("%T sent no event within Config.PublishTimeout", cfg.Publisher)
	}
}

func publisherPanic(cfg *Config, v any) error {
	cfg.Logger.Error("outbox: the publisher has panicked", "panic", v, "stack", string(debug.Stack()))
	return fmt.Errorf("%T has panicked: %v", cfg.Publisher, v)
}

// ignoreCancellation keeps the events that a shutdown has interrupted from being charged an attempt.
func (c *call) ignoreCancellation() {
	c.results = slices.Clone(c.results) // the publisher may have kept the slice
	for i, result := range c.results {
		if result != nil && !consumer.IsPermanent(result) {
			c.results[i] = brokers.ErrNotSent
		}
	}
}

// finish records the results in the entries and releases the permits. It returns an error only for a
// failure that no single event or target caused. An entry that is neither confirmed nor failed becomes
// deferred: a later batch publishes it, and it is not charged an attempt.
func (c *call) finish(t *targets, schedule retrySchedule) (outage error) {
	// unsent holds the lanes (the events of one topic and key) that have a deferred event. A later event
	// of such a lane must not fail, because its retry could overtake the deferred one.
	unsent := map[int64]bool{}
	for i, e := range c.entries {
		e.state = deferred
		var ownFailure error
		if !unsent[e.lane] {
			ownFailure = c.blame(i, &t.suspects)
		}
		switch {
		case ownFailure != nil:
			e.fail(fmt.Errorf("failed repeatedly while other events were published: %w", ownFailure), schedule)
		case c.fault != nil:
			outage = c.fault
		default:
			err := c.applyResult(i, t, unsent[e.lane], schedule)
			outage = cmp.Or(err, outage)
		}
		if !e.settled() {
			unsent[e.lane] = true
		}
	}
	t.suspects.acquit(c.entries)
	detached := c.id != 0
	for _, p := range c.permits {
		if outage != nil && detached {
			p.refusal = outage // no batch is left to report the outage, so the target pauses instead
		}
		t.release(p, c.took)
	}
	return outage
}

// applyResult records the publisher's result for entry i, and returns it if it is an outage.
// behindUnsent reports that an earlier event of the entry's lane was not sent.
//
// The entry stays deferred unless a case confirms or fails it. Setting the permit's refusal pauses the
// target when the permit is released.
func (c *call) applyResult(i int, t *targets, behindUnsent bool, schedule retrySchedule) (outage error) {
	e := c.entries[i]
	p := c.permits[e.target.Name]
	p.event = e.name()
	var result error
	if c.results != nil {
		result = c.results[i]
	}
	switch {
	case result == nil:
		e.state = confirmed
		p.accepted = true
		p.responded = true
	case errors.Is(result, brokers.ErrBackPressure):
		p.refusal = result
	case errors.Is(result, brokers.ErrNotSent):
	case errors.Is(result, consumer.ErrOutage) && e.target.Concurrency > 0 && t.anyRespondedRecently():
		p.refusal = result // other receivers work, so only this one pauses
	case errors.Is(result, consumer.ErrOutage):
		return result
	case behindUnsent: // a retry of this event could overtake the unsent one
	case errors.Is(result, brokers.ErrTargetDown):
		p.refusal = result
		e.fail(result, schedule)
	default:
		p.responded = true
		e.fail(result, schedule)
	}
	return nil
}

// blame returns the failure of entry i if it would normally cost no attempt, but the evidence shows
// that this event causes it. Otherwise it returns nil. It also adds the failure to the evidence in s.
func (c *call) blame(i int, s *suspects) error {
	if c.canceled {
		return nil
	}
	e := c.entries[i]
	result := c.fault
	if result == nil && c.results != nil {
		result = c.results[i]
	}
	var isOwn bool
	switch {
	case result == nil:
	case c.fault == nil && errors.Is(result, brokers.ErrBackPressure):
		isOwn = s.blameForBackPressure(e)
	case c.fault != nil, errors.Is(result, consumer.ErrOutage):
		isOwn = s.blame(e)
	case i == 0 && errors.Is(result, brokers.ErrNotSent):
		// A later event may be unsent because an earlier one failed or used up the timeout.
		// The first event has no such reason.
		isOwn = s.blame(e)
	}
	if !isOwn {
		return nil
	}
	return result
}

// firstPermit returns the permit for the target of the call's first event.
func (c *call) firstPermit() *permit { return c.permits[c.entries[0].target.Name] }

// lanes returns the distinct lanes of the call's events.
func (c *call) lanes() []int64 {
	lanes := make([]int64, len(c.entries))
	for i, e := range c.entries {
		lanes[i] = e.lane
	}
	slices.Sort(lanes)
	return slices.Compact(lanes)
}

func (c *call) size() (bytes int) {
	for _, e := range c.entries {
		bytes += e.size()
	}
	return bytes
}
