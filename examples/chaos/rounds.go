package main

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
)

// Timeouts for steps that normally take milliseconds.
const (
	servingLimit = 20 * time.Second // a worker connects
	loadLimit    = 30 * time.Second // the workers reach the next kill
	heldLimit    = 8 * time.Second  // less than consumer.Config.AckTimeout, at which Ack gives up
	settleLimit  = 30 * time.Second // the workers empty the queue
)

// killInRounds publishes the orders in rounds and kills a worker at a random point of each but the
// last. The next round is published just before the kill, so there is always work to interrupt.
func (r *run) killInRounds(ctx context.Context, orders []drill.Order) error {
	if err := r.publish(ctx, r.round(orders, 0)); err != nil {
		return err
	}
	for k := range r.kills {
		begin := r.start(k)
		size := r.start(k+1) - r.start(k)
		if err := r.Workers.AwaitSettled(ctx, begin+r.random.IntN(size), loadLimit); err != nil {
			return err
		}
		if err := r.failOver(ctx, k); err != nil {
			return err
		}
		if err := r.killOne(ctx, r.targetOf(k), k%2 == 0, r.round(orders, k+1)); err != nil {
			return err
		}
	}
	return r.Settle(ctx, settleLimit)
}

// start returns the number of the first order of a round.
func (r *run) start(round int) int { return r.messages * round / (r.kills + 1) }

func (r *run) round(orders []drill.Order, round int) []drill.Order {
	return orders[r.start(round):r.start(round+1)]
}

func (r *run) publish(ctx context.Context, orders []drill.Order) error {
	messages := drill.WithDuplicates(orders, float64(r.duplicates)/100, r.random)
	if err := r.Publish(ctx, messages); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.published += len(messages)
	return nil
}

// killOne kills a random process while the next round arrives. With afterCommit, it first arms the
// process to stop between commit and acknowledgement or, for a dispatcher, between the broker's
// confirmation and the deletion of the event.
func (r *run) killOne(ctx context.Context, group *drill.Supervisor, afterCommit bool, next []drill.Order) error {
	target, err := group.Pick(ctx, r.random, 0, servingLimit)
	if err != nil {
		return err
	}
	if afterCommit {
		if err := target.Arm(); err != nil {
			return err
		}
	}
	if err := r.publish(ctx, next); err != nil {
		return err
	}
	if afterCommit {
		err = target.AwaitHeld(ctx, heldLimit)
	} else {
		err = drill.Pause(ctx, time.Duration(r.random.Int64N(int64(30*time.Millisecond))))
	}
	if err != nil {
		return err
	}
	if err := group.Replace(ctx, target); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.killed++
	if group == r.Dispatchers {
		r.killedDispatchers++
	} else if afterCommit {
		r.held++
	}
	return nil
}
