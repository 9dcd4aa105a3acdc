package rabbitmq

import (
	"context"
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// A message is undeliverable if sending it ends the subscription, for example because the broker
// cannot convert it or the client cannot parse it. Each time, every other prefetched message uses up
// a delivery too, so a quorum queue would drop them all. A prefetch of one separates them.
//
// A queue sends returned messages first, so an undeliverable one ends the next subscription during
// its first deliveries. The source looks for that symptom, whatever the error is. It must not react
// to other losses: a prefetch of one is slow, and a quorum queue puts a single returned message
// behind the other returned ones, which can reorder a key.

const (
	// deliveryPoll is how often a new stream checks whether its first deliveries are complete.
	deliveryPoll = 50 * time.Millisecond
	// emptyAfter is how long a stream must be without a message to conclude that the queue has none.
	emptyAfter = 2 * time.Second
)

// deliveryState is what a source knows about undeliverable messages in its queue.
type deliveryState int

const (
	// deliveryNormal is the only state in which Config.Prefetch applies. In the others, it is one.
	deliveryNormal deliveryState = iota
	// deliverySuspect follows a repeated subscription that was lost during its first deliveries.
	deliverySuspect
	// deliveryBlocked means that a subscription with a prefetch of one has ended in the same way. Health reports it.
	// A socket that closes does not show whether a message or the network is the cause.
	deliveryBlocked
)

// after returns the state that follows a stream. first reports whether it was the first of its Run.
func (d deliveryState) after(end streamEnd, first bool) deliveryState {
	switch {
	case errors.Is(end.lost, errUnreadable):
		return deliveryBlocked
	case end.delivered:
		return deliveryNormal
	case !end.interrupted, first:
		return d
	case d == deliveryNormal:
		return deliverySuspect
	}
	return deliveryBlocked
}

// advance returns the state that follows a stream, and reports a change in the log and in Health.
func (s *Source) advance(state deliveryState, end streamEnd, first bool) deliveryState {
	next := state.after(end, first)
	switch {
	case next == state:
	case next == deliverySuspect:
		s.tracker.log.Warn("the subscription was lost during its first deliveries; receiving the returned messages one at a time", "error", end.lost)
	case next == deliveryBlocked:
		s.tracker.recordUndeliverable(undeliverableError(end.lost))
	default:
		s.tracker.recordDeliverable()
	}
	return next
}

// streamConfig returns the configuration of a stream that begins in the given state.
func (s *Source) streamConfig(state deliveryState) Config {
	c := s.config
	c.Prefetch = int(s.prefetch.Load())
	if state != deliveryNormal {
		c.Prefetch = 1
	}
	return c
}

// interruptedBy reports whether sending a message can have ended the stream with the error lost.
func (s *stream) interruptedBy(lost error) bool {
	var amqpErr *amqp.Error
	if !errors.As(lost, &amqpErr) || amqpErr.Code == amqp.ConnectionForced {
		return false
	}
	p := s.progress()
	if p.held >= s.prefetch { // the broker was not sending
		return false
	}
	// A socket that closes after some deliveries is weak evidence. It suffices only if messages are at risk.
	weak := !amqpErr.Server && p.received > 0
	return !weak || p.counted
}

// undeliverableError is the result of Health in the state deliveryBlocked.
func undeliverableError(lost error) error {
	if errors.Is(lost, errUnreadable) {
		return errUnreadable
	}
	return errUndeliverable
}

// streamProgress summarizes what a stream has received.
type streamProgress struct {
	received int
	held     int  // set by stream.progress
	fresh    bool // a message was not a redelivery
	counted  bool // a message had used up a delivery, so the queue is a quorum queue
}

// with returns p after the delivery d.
func (p streamProgress) with(d *amqp.Delivery) streamProgress {
	p.received++
	p.fresh = p.fresh || !d.Redelivered
	p.counted = p.counted || isCountedRedelivery(d)
	return p
}

func (s *stream) progress() streamProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.arrivals
	p.held = len(s.held)
	return p
}

// pastReturned reports whether the stream has received all messages that an earlier one, with the
// given prefetch, can have returned to the queue.
func (p streamProgress) pastReturned(prefetch int) bool { return p.fresh || p.received >= prefetch }

// watchReturned runs awaitReturned in a goroutine. If st has a lowered prefetch that is no longer needed,
// it calls stop, because a consumer's prefetch cannot change. Call result once, to wait for the outcome.
func (s *Source) watchReturned(ctx context.Context, st *stream, state deliveryState, stop func()) (result func() bool) {
	delivered := make(chan bool, 1)
	go func() {
		ok := s.awaitReturned(ctx, st, state)
		if ok && state != deliveryNormal {
			stop()
		}
		delivered <- ok
	}()
	return func() bool { return <-delivered || st.progress().pastReturned(int(s.prefetch.Load())) }
}

// awaitReturned reports whether the broker has delivered all returned messages to st. It blocks
// until that is known, ctx is canceled or the channel is closed.
func (s *Source) awaitReturned(ctx context.Context, st *stream, state deliveryState) bool {
	var last streamProgress
	changed := time.Now()
	for syncutil.Sleep(ctx, deliveryPoll) {
		p := st.progress()
		if p.pastReturned(int(s.prefetch.Load())) {
			return true
		}
		if p.received != last.received || p.held >= st.prefetch {
			last = p
			changed = time.Now()
			continue
		}
		// With the full prefetch, the returned messages arrive together.
		arrivedTogether := state == deliveryNormal && p.received > 0
		if !arrivedTogether && time.Since(changed) < emptyAfter {
			continue
		}
		// The response follows the deliveries that the channel has begun, and shows that it has survived them.
		if err := st.ch.Qos(st.prefetch, 0, false); err != nil {
			return false
		}
		if st.progress().received == p.received {
			return true
		}
	}
	return false
}
