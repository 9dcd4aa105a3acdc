package consumer

import (
	"context"
	"errors"
	"fmt"
)

// publishDeadLetter publishes t.aside.failure, retrying through outages. It returns zero unless
// the broker confirmed it.
func (w *worker[Tx]) publishDeadLetter(ctx context.Context, t *task) Verdict {
	circuit := &w.deadLetters.breaker
	first := t.aside.stage != asidePublishTried
	t.aside.stage = asidePublishTried
	if first && circuit.Tripped() {
		return w.publishDuringOutage(ctx, t)
	}
	for {
		token, ok := circuit.Allow(w.stream.stop)
		if !ok {
			circuit.ResetIfIdle()
			return 0
		}
		err := w.deadLetters.publish(ctx, t.aside.failure)
		switch {
		case err == nil:
			circuit.Success(token)
			return SetAside
		case ctx.Err() != nil:
			circuit.Cancel(token)
			circuit.ResetIfIdle()
			return 0
		case errors.Is(err, ErrRefused):
			circuit.Success(token)
			w.handleRefusal(ctx, t, err)
			return 0
		}
		circuit.Trip(token, fmt.Errorf("dead letters: %w", err))
		if other := w.takeUntriedDeadLetter(); other != nil { // the other workers may all be waiting
			w.setAside(ctx, other)
		}
	}
}

// isUntriedDeadLetter reports whether t is a dead letter that has not failed to be published.
// It may be published while the runner is paused for the destination. Only its success can show that the error
// is limited to one dead letter, which would otherwise pause all messages for deadLetterPauseLimit, or
// indefinitely if its publication times out.
func (w *worker[Tx]) isUntriedDeadLetter(t *task) bool {
	untried := t.aside != nil && t.aside.stage == asideReady
	return untried && w.policy.goesToDeadLetter(t.aside.failure)
}

// takeUntriedDeadLetter returns such a task from the queue, or nil.
func (w *worker[Tx]) takeUntriedDeadLetter() (found *task) {
	w.stream.queue.Take(func() bool { return false }, func() bool { return found != nil }, func(t *task) bool {
		if w.isUntriedDeadLetter(t) {
			found = t
		}
		return found != nil
	})
	return found
}

// publishDuringOutage tries t once while another dead letter probes the destination. After a
// failure, t waits for the end of the outage like any other message.
func (w *worker[Tx]) publishDuringOutage(ctx context.Context, t *task) Verdict {
	if err := w.deadLetters.publish(ctx, t.aside.failure); err != nil {
		w.stream.queue.RequeueAfter(t, 0)
		return 0
	}
	return SetAside
}

// recordDeadLetter adds f to the timeline. Dead letters do not depend on the database,
// so a failure is only logged.
func (w *worker[Tx]) recordDeadLetter(ctx context.Context, f Failure) {
	if err := w.inbox.RecordDeadLetter(ctx, w.subscriber, f); err != nil {
		w.log.warn(ctx, "a dead letter was published, but is missing from the timeline", err)
	}
}
