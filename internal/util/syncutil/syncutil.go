// Package syncutil provides small helpers for channels, contexts and timeouts.
package syncutil

import (
	"context"
	"io"
	"time"
)

// Signal sends on c without blocking. With a capacity of one, pending signals coalesce.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Closed reports whether c, a channel that is never sent on, is closed.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// ClosedWithin waits up to timeout for c to be closed, and reports whether it is.
func ClosedWithin(c <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(timeout):
		return Closed(c)
	}
}

// Sleep waits for d. It returns false as soon as ctx is done.
func Sleep(ctx context.Context, d time.Duration) bool { return !ClosedWithin(ctx.Done(), d) }

// WithGracePeriod returns a context with the values of ctx that is canceled grace after ctx is done.
func WithGracePeriod(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return extended, func() { stop(); cancel() }
}

// Next implements consumer.Stream.Next. It returns the first result of take that is not empty, and calls
// take again after each signal of notEmpty. It returns io.EOF once ended is closed, or the error of ctx.
func Next[T any](ctx context.Context, ended, notEmpty <-chan struct{}, take func() []T) ([]T, error) {
	for !Closed(ended) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if taken := take(); len(taken) > 0 {
			return taken, nil
		}
		select {
		case <-notEmpty:
		case <-ended:
		case <-ctx.Done():
		}
	}
	return nil, io.EOF
}
