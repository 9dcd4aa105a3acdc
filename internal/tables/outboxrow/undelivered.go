package outboxrow

import "context"

// UndeliveredFunc reports whether an event with the given ID is still waiting or has been set aside.
// It lets a publisher learn that another dispatcher has delivered an event.
type UndeliveredFunc func(ctx context.Context, id string) (bool, error)

type undeliveredKey struct{}

// WithUndelivered returns a context in which [Undelivered] calls f.
func WithUndelivered(ctx context.Context, f UndeliveredFunc) context.Context {
	return context.WithValue(ctx, undeliveredKey{}, f)
}

// Undelivered asks the dispatcher that created ctx. Without a dispatcher, it returns true.
func Undelivered(ctx context.Context, id string) (bool, error) {
	if f, ok := ctx.Value(undeliveredKey{}).(UndeliveredFunc); ok {
		return f(ctx, id)
	}
	return true, nil
}
