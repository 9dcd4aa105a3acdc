package brokerlink

import (
	"context"
	"sync"
	"time"
)

// This file distinguishes a call of brokers.Publisher.Publish that waits for a busy broker from one that
// waits for a stuck queue.
//
// The two have opposite remedies. A busy broker must get no copy and no further call. Beside a stuck queue, the
// healthy ones need further calls. Only the publisher sees single confirmations, so it records them in a [CallProgress],
// which the dispatcher reads through a [ProgressWatch].
//
// A busy broker can leave one call without confirmations while it serves the others. A late confirmation is therefore
// progress for every call. Any other is progress only for its own call, because healthy queues work beside a stuck one.

const (
	// StallTime is how long a call may go without progress before it is stalled.
	StallTime = 2 * time.Second
	// FewEvents is the number of unconfirmed events below which a call cannot overload a queue.
	FewEvents = 32
)

const (
	// A confirmation within promptDelay shows that some queue is healthy.
	promptDelay = 100 * time.Millisecond
	// A confirmation after lateDelay shows that events wait for their turn in the broker.
	lateDelay = time.Second
	// maxBusyTime limits how long one late confirmation can hide a stuck queue.
	maxBusyTime = 10 * time.Second
)

// BrokerProgress holds what all calls of one publisher have observed. The zero value is ready for concurrent use.
type BrokerProgress struct {
	mu           sync.Mutex
	busyUntil    time.Time // extended by late confirmations
	healthyUntil time.Time // extended by prompt ones
}

// CallProgress is the progress of one call. Create it with [BrokerProgress.Begin]. It is safe for concurrent use.
type CallProgress struct {
	broker *BrokerProgress
	events int

	// broker.mu guards these.
	stallsAt  time.Time
	lastDelay time.Duration // of the last confirmation
}

// Begin starts to record a call, and connects it to the [ProgressWatch] of ctx, if any. events omits those that
// wait for an earlier one with their key, because they add no load on the broker.
func (b *BrokerProgress) Begin(ctx context.Context, events int) *CallProgress {
	c := &CallProgress{broker: b, events: events, stallsAt: time.Now().Add(StallTime)}
	if w, ok := ctx.Value(watchKey{}).(*ProgressWatch); ok {
		w.call.Store(c)
	}
	return c
}

// Confirmed records the confirmation of an event that was sent at the given time.
func (c *CallProgress) Confirmed(sent time.Time) {
	b := c.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	c.stallsAt = now.Add(StallTime)
	c.lastDelay = now.Sub(sent)
	switch {
	case c.lastDelay < promptDelay:
		b.healthyUntil = now.Add(StallTime)
	case c.lastDelay >= lateDelay:
		// The events of other publishers may be next, and a longer delay means that there can be more of them.
		b.busyUntil = later(b.busyUntil, now.Add(min(2*c.lastDelay, maxBusyTime)))
	}
}

// Extend gives the call another StallTime, for progress other than a confirmation.
func (c *CallProgress) Extend() {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	c.stallsAt = time.Now().Add(StallTime)
}

// MaySend reports whether a further event is likely to be confirmed before ctx is done. Otherwise the publisher
// should leave it to a later call, which would have to send it again.
func (c *CallProgress) MaySend(ctx context.Context) bool {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	deadline, ok := ctx.Deadline()
	if ok && time.Until(deadline) < 2*c.lastDelay {
		return false
	}
	return ctx.Err() == nil
}

// Stalled reports whether the call has made no progress for StallTime, although the broker is not busy.
func (c *CallProgress) Stalled() bool {
	c.broker.mu.Lock()
	defer c.broker.mu.Unlock()
	return !time.Now().Before(later(c.stallsAt, c.broker.busyUntil))
}

func (c *CallProgress) awaitsTurn() bool {
	b := c.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	someQueueWorks := now.Before(b.healthyUntil) || c.lastDelay > 0
	switch {
	case now.Before(b.busyUntil):
		return true
	case someQueueWorks && c.events < FewEvents:
		return false // the call is slow because of a stuck queue or a key with many events, which must not delay others
	}
	return now.Before(c.stallsAt)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
