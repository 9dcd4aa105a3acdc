package drill

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// pollInterval is the delay between queries of the broker's state.
const pollInterval = 20 * time.Millisecond

// Settle waits until all messages are settled and none is set aside, and stops the workers. In-flight
// deliveries are invisible while workers are connected, so it stops them when they seem idle and starts
// new ones if messages remain.
func (d *Drill) Settle(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		_, err := d.poll(ctx, func(s state) bool { return s.left() == 0 && d.Workers.idle() })
		if err != nil {
			return err
		}
		workers, err := d.Workers.stop(ctx)
		if err != nil {
			return err
		}
		s, err := d.poll(ctx, func(s state) bool { return s.consumers == 0 })
		if err != nil || s.left() == 0 {
			return err
		}
		if err := d.Workers.Start(workers); err != nil {
			return err
		}
	}
}

// state describes the remaining work.
type state struct {
	ready     int // messages that wait to be delivered
	consumers int
	aside     int // messages in failed_messages
}

func (s state) left() int { return s.ready + s.aside }

// poll reads the state until done returns true. It tolerates errors from a server that has just restarted.
func (d *Drill) poll(ctx context.Context, done func(state) bool) (state, error) {
	for {
		s, err := d.readState(ctx)
		if err == nil && done(s) {
			return s, nil
		}
		if Pause(ctx, pollInterval) != nil {
			return s, fmt.Errorf("gave up waiting for all messages to be settled, with %d in the queue, %d set aside and %d consumers: %w",
				s.ready, s.aside, s.consumers, errors.Join(context.Cause(ctx), err))
		}
	}
}

func (d *Drill) readState(ctx context.Context) (s state, err error) {
	s.ready, s.consumers, err = d.queue.state(ctx)
	if err != nil {
		return s, err
	}
	s.aside, err = d.ledger.aside(ctx, d.pool)
	return s, err
}

// Pause sleeps for d, or returns the cause of ctx's cancellation.
func Pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
