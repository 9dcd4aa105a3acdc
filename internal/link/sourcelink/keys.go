package sourcelink

import "context"

type keysKey struct{}

// WithRunnerKeys returns the context for the Source.Run of a runner that assigns ordering keys itself.
func WithRunnerKeys(ctx context.Context) context.Context {
	return context.WithValue(ctx, keysKey{}, true)
}

// RunnerSetsKeys reports whether messages may get ordering keys after the source has delivered them.
// The source must then keep their order as if it had set the keys.
func RunnerSetsKeys(ctx context.Context) bool { return ctx.Value(keysKey{}) != nil }
