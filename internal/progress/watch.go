package progress

import (
	"context"
	"sync/atomic"
)

// Watch is a dispatcher's view of one call. The zero value is ready for concurrent use.
type Watch struct {
	call atomic.Pointer[Call]
}

type watchKey struct{}

// WithWatch returns the context for the call that w observes.
func WithWatch(ctx context.Context, w *Watch) context.Context {
	return context.WithValue(ctx, watchKey{}, w)
}

// AwaitsTurn reports whether a slow call must be assumed to wait for a busy broker. It is false if the publisher
// does not record its progress.
func (w *Watch) AwaitsTurn() bool {
	c := w.call.Load()
	return c != nil && c.awaitsTurn()
}
