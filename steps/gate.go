package steps

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/operation"
)

// gates admits one Do and one Undo of each step at a time. Providers reject concurrent requests with
// one key, or process both. The row cannot prevent this, because a call that is running looks like
// one whose worker has crashed, and that must be repeated without delay.
//
// The zero value is ready for concurrent use.
type gates struct {
	held sync.Map // gateID to a channel that is closed on release
}

type gateID struct {
	step steprow.StepID
	kind operation.Kind
}

// enter waits up to timeout for the gate, and otherwise returns ErrInProgress.
func (g *gates) enter(ctx context.Context, id gateID, timeout time.Duration) (release func(), err error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	released := make(chan struct{})
	for {
		holder, taken := g.held.LoadOrStore(id, released)
		if !taken {
			return func() {
				g.held.Delete(id)
				close(released)
			}, nil
		}
		select {
		case <-holder.(chan struct{}):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ErrInProgress, context.Cause(ctx))
		case <-timer.C:
			return nil, consumer.RetryAfter(timeout, fmt.Errorf("%w: another goroutine is still running the step", ErrInProgress))
		}
	}
}
