package nats

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/brokers"
)

// sharedSlots limits the unconfirmed events of a Publisher. With a subject per user, a dispatcher passes its whole
// backlog to concurrent calls, and a slow stream could not confirm their events within requestTimeout. A dispatcher
// makes five calls for one subject by default, so one stuck subject cannot take all slots.
const sharedSlots = 6 * concurrency

// sendWindow decides when one call of Publish may send an event. It is safe for concurrent use.
type sendWindow struct {
	shared chan struct{} // the publisher's slots
	own    chan struct{} // one further slot, with which the call continues while stuck streams hold all others
	closes time.Time     // zero if the call has no deadline
}

// newSendWindow returns a window that closes before the deadline of ctx, so that the last events can still be confirmed.
func newSendWindow(ctx context.Context, shared chan struct{}) sendWindow {
	w := sendWindow{shared: shared, own: make(chan struct{}, 1)}
	if deadline, ok := ctx.Deadline(); ok {
		reserve := min(requestTimeout, time.Until(deadline)/4)
		w.closes = deadline.Add(-reserve)
	}
	return w
}

// do waits for a slot, and holds it while publish runs. It returns brokers.ErrNotSent if the window has closed.
// The wait is bounded, because the holder of the call's own slot returns it when the call's context is done.
func (w sendWindow) do(publish func() error) error {
	select {
	case w.own <- struct{}{}:
		defer func() { <-w.own }()
	case w.shared <- struct{}{}:
		defer func() { <-w.shared }()
	}
	if !w.closes.IsZero() && time.Now().After(w.closes) {
		return brokers.ErrNotSent
	}
	return publish()
}
