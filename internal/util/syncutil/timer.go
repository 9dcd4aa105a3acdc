package syncutil

import (
	"context"
	"sync"
	"time"
)

// Timer creates consecutive contexts with a timeout from one runtime timer, which keeps running
// between them. context.WithTimeout starts a timer per call, and the runtime wakes a thread whenever
// a new timer is the earliest; that is measurable with several timeouts per message.
//
// The zero value is ready to use. A Timer is safe for concurrent use, but serves one context at a time.
type Timer struct {
	mu       sync.Mutex
	timer    *time.Timer
	due      time.Time               // when timer fires; zero while it is not running
	deadline time.Time               // of the current context
	cancel   context.CancelCauseFunc // nil while there is no context
}

// Context is like context.WithTimeout. The previous context must have been canceled. On timeout,
// derived contexts report context.Canceled with the cause context.DeadlineExceeded.
func (t *Timer) Context(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	ctx := &timerContext{inner, time.Now().Add(timeout)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deadline = ctx.deadline
	t.cancel = cancel
	if t.due.IsZero() || t.deadline.Before(t.due) {
		t.schedule()
	}
	return ctx, func() {
		t.mu.Lock()
		t.cancel = nil
		t.mu.Unlock()
		cancel(context.Canceled)
	}
}

// Stop releases the runtime timer. A later call to Context restarts it.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	t.due = time.Time{}
}

// schedule sets the timer to the deadline of the current context.
func (t *Timer) schedule() {
	t.due = t.deadline
	if t.timer == nil {
		t.timer = time.AfterFunc(time.Until(t.due), t.fire)
		return
	}
	t.timer.Reset(time.Until(t.due))
}

func (t *Timer) fire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.due = time.Time{}
	switch {
	case t.cancel == nil:
	case time.Now().Before(t.deadline):
		t.schedule()
	default:
		t.cancel(context.DeadlineExceeded)
		t.cancel = nil
	}
}

type timerContext struct {
	context.Context
	deadline time.Time
}

func (c *timerContext) Deadline() (time.Time, bool) {
	if earlier, ok := c.Context.Deadline(); ok && earlier.Before(c.deadline) {
		return earlier, true
	}
	return c.deadline, true
}

func (c *timerContext) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}
