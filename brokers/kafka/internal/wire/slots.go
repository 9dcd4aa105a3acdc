package wire

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// maxProducerIDRequests limits the concurrent InitProducerID requests to one broker.
const maxProducerIDRequests = 8

// brokerQueues holds the requests to one broker that callers make per partition. Without a limit, the number of
// connections would grow with the number of partitions.
type brokerQueues struct {
	producerIDs requestSlots
	offsets     offsetQueue
}

func (c *Client) queuesOf(broker int32) *brokerQueues {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queues[broker] == nil {
		c.queues[broker] = &brokerQueues{
			producerIDs: requestSlots{slots: make(chan struct{}, maxProducerIDRequests)},
			offsets:     offsetQueue{slots: requestSlots{slots: make(chan struct{}, 1)}},
		}
	}
	return c.queues[broker]
}

// requestSlots limits the number of concurrent requests. It is safe for concurrent use.
type requestSlots struct {
	slots    chan struct{}
	timedOut atomic.Pointer[time.Time] // when the broker last failed to respond
}

// do calls request when a slot is free. The wait has no timeout of its own, because a long queue is not the
// broker's fault. It fails when a request ahead of it times out, so that not every caller waits for a silent broker in turn.
func (t *requestSlots) do(ctx context.Context, request func() error) error {
	began := time.Now()
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if at := t.timedOut.Load(); at != nil && at.After(began) {
		return context.DeadlineExceeded
	}
	err := request()
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		now := time.Now()
		t.timedOut.Store(&now)
	}
	return err
}
