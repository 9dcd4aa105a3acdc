// Package groupcommit lets concurrent writes share a transaction, and retries them until their timeout.
//
// An item is written at once if a writer is free, so a quiet service has no added delay. Otherwise it waits, and
// joins a group with others that wait. A group is written by its leader, the caller whose timeout ends last. The
// package therefore needs no goroutine, and no caller's timeout cancels the write of an item that still has time.
//
// The type schedule is the policy, and has neither a lock nor a clock. A [Committer] adds both.
package groupcommit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Outcome classifies the result of writing a group.
type Outcome int

const (
	// Final is the result of every item of the group: a commit, or an error that no retry can change.
	Final Outcome = iota
	// Rejected means that at least one item can never be written.
	Rejected
	// Transient means that a retry may succeed, and that one item may be the cause.
	Transient
	// Outage means that a retry may succeed, and that any other group would have failed too.
	Outage
)

// WriteFunc writes items in one transaction. It returns a nil error, with [Final], only if they are committed.
// It must be safe for concurrent use, and safe to repeat after a commit whose response was lost.
type WriteFunc[T any] func(ctx context.Context, items []T) (Outcome, error)

var (
	errWaiting  = errors.New("still waiting for the database, or for a connection of the pool")
	errPanicked = errors.New("a hook or tracer of the pool has panicked")
)

// An item's timeout divided by groupTimeoutDivisor is the timeout of an attempt with several items. Without that,
// one connection that stops responding would use up the time of all these items.
const groupTimeoutDivisor = 3

// Committer writes items in groups. Create one with [New]. It is safe for concurrent use.
type Committer[T any] struct {
	write   WriteFunc[T]
	timeout time.Duration

	mu       sync.Mutex
	schedule schedule[T]
	timer    *time.Timer // ends a delay of the schedule; nil before the first delay
}

// New returns a committer that makes up to writers concurrent calls of write. The timeout applies to each item.
func New[T any](write WriteFunc[T], writers int, timeout time.Duration) *Committer[T] {
	return &Committer[T]{write: write, timeout: timeout, schedule: newSchedule[T](writers, timeout)}
}

// Commit returns nil once item, which has the given size in bytes, is committed. After an error, its group may still
// read and commit it. Commit ignores the cancellation of ctx, and does not limit the number of waiting callers.
func (c *Committer[T]) Commit(ctx context.Context, item T, size int) error {
	deadline := time.Now().Add(c.timeout)
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	e := &entry[T]{item: item, size: size, deadline: deadline, lead: make(chan *group[T], 1), result: make(chan error, 1)}
	c.add(e)
	for {
		select {
		case g := <-e.lead:
			c.attempt(ctx, g)
		case err := <-e.result:
			return err
		case <-ctx.Done():
			return c.timeOut(e)
		}
	}
}

func (c *Committer[T]) add(e *entry[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.schedule.add(e)
	c.dispatchLocked()
}

// attempt writes g once. If that panics, the rest of the group is retried without its leader.
func (c *Committer[T]) attempt(ctx context.Context, g *group[T]) {
	if len(g.entries) > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout/groupTimeoutDivisor)
		defer cancel()
	}
	outcome, err := Transient, errPanicked
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if errors.Is(err, errPanicked) {
			g.dropLeader()
		}
		for _, e := range c.schedule.finish(g, outcome, err, time.Now()) {
			e.result <- err
		}
		c.dispatchLocked()
	}()
	outcome, err = c.write(ctx, g.items())
}

// timeOut returns the result for an entry whose deadline has passed. The schedule puts it into no further group.
func (c *Committer[T]) timeOut(e *entry[T]) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case err := <-e.result:
		return err
	case g := <-e.lead:
		c.schedule.release(g) // the rest of the group has timed out before its leader
	default:
	}
	c.dispatchLocked()
	if e.cause != nil {
		return e.cause
	}
	return fmt.Errorf("%w: %w", errWaiting, context.DeadlineExceeded)
}

func (c *Committer[T]) dispatch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dispatchLocked()
}

// dispatchLocked passes each group that may start to its leader.
func (c *Committer[T]) dispatchLocked() {
	now := time.Now()
	for _, g := range c.schedule.start(now) {
		g.leader().lead <- g
	}
	if c.timer != nil {
		c.timer.Stop()
	}
	if delay := c.schedule.delay(now); delay > 0 {
		c.timer = time.AfterFunc(delay, c.dispatch)
	}
}
