package kafka

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// failoverInterval is how often a backoff checks for a new leader or coordinator.
const failoverInterval = time.Second

// failoverBackoff is a backoff that restarts when another broker takes over, or the same one
// returns. It is not safe for concurrent use.
type failoverBackoff struct {
	waits  *brokers.Waits
	locate func(context.Context) int32 // returns the responsible broker, or -1 if there is none
	broker int32                       // the last one seen
}

// wait sleeps for the next delay, or until a failover. failed is the broker of the failed attempt,
// or -1 if none was found.
func (b *failoverBackoff) wait(ctx context.Context, failed int32) {
	b.observe(failed) // a broker that has just taken over may not be ready yet
	until := time.Now().Add(b.waits.Next())
	for time.Until(until) > failoverInterval {
		syncutil.Sleep(ctx, failoverInterval)
		if ctx.Err() != nil || b.observe(b.locate(ctx)) {
			return
		}
	}
	syncutil.Sleep(ctx, time.Until(until))
}

func (b *failoverBackoff) observe(broker int32) (failover bool) {
	failover = broker >= 0 && broker != b.broker
	b.broker = broker
	if failover {
		b.waits.Reset()
	}
	return failover
}
