package brokerlink

import (
	"context"
	"sync/atomic"
)

// ProgressWatch is a dispatcher's view of one call. The zero value is ready for concurrent use.
type ProgressWatch struct {
	// Undelivered, if not nil, reports whether an event with the given ID is still waiting or has been set aside.
	// It lets a publisher learn that another dispatcher has delivered an event.
	Undelivered func(ctx context.Context, id string) (bool, error)

	call atomic.Pointer[CallProgress]
}

type watchKey struct{}

// WithProgressWatch returns the context for the call that w observes.
func WithProgressWatch(ctx context.Context, w *ProgressWatch) context.Context {
	return context.WithValue(ctx, watchKey{}, w)
}

// Undelivered asks the dispatcher that created ctx. Without a dispatcher, it returns true.
func Undelivered(ctx context.Context, id string) (bool, error) {
	if w, ok := ctx.Value(watchKey{}).(*ProgressWatch); ok && w.Undelivered != nil {
		return w.Undelivered(ctx, id)
	}
	return true, nil
}

// Waiting returns how many events of a slow call must be assumed to wait for a busy broker. It is zero if the call
// is slow for another reason, or if the publisher does not record its progress.
func (w *ProgressWatch) Waiting() int {
	c := w.call.Load()
	if c == nil || !c.awaitsTurn() {
		return 0
	}
	return c.events
}
