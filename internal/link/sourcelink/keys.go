package sourcelink

import "context"

type keyFunctionKey struct{}

// WithKeyFunction returns the context for Source.Check and Source.Run of a runner that keeps order. has is called
// only if the source asks.
func WithKeyFunction(ctx context.Context, has func() bool) context.Context {
	return context.WithValue(ctx, keyFunctionKey{}, has)
}

// HasKeyFunction reports whether the runner keeps order, and the program has given it a function that finds keys.
// The source must then expect keys, even if the messages so far have had none.
func HasKeyFunction(ctx context.Context) bool {
	has, ok := ctx.Value(keyFunctionKey{}).(func() bool)
	return ok && has()
}
