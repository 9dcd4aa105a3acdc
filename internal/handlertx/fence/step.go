package fence

import (
	"context"
	"sync/atomic"
	"time"
)

// Step describes the call that package steps is making. HTTP clients use it to avoid unsafe retries.
type Step struct {
	Key         string        // the idempotency key of the call
	WithoutKeys bool          // the provider does not deduplicate
	Timeout     time.Duration // see commandlink.Step

	// Sent is set by an HTTP client when a request may have reached the provider. It outlasts that
	// request, so that a later try which fails to connect cannot make the whole call look unsent.
	Sent *atomic.Bool
}

type stepKey struct{}

// WithStep returns the context for a step's call or compensation.
func WithStep(ctx context.Context, s Step) context.Context {
	return context.WithValue(ctx, stepKey{}, s)
}

// StepFrom returns the Step that ctx carries, if any.
func StepFrom(ctx context.Context) (Step, bool) {
	s, ok := ctx.Value(stepKey{}).(Step)
	return s, ok
}
