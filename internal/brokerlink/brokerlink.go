// Package brokerlink has what a runner and its source tell each other, and a dispatcher and its publisher, apart from
// the interfaces of packages consumer and brokers.
// A wrapper hides the optional methods of a source, but it passes on the contexts of Check, Run and serve.
package brokerlink

import "context"

// Runner is what a runner tells its source. Each field may be nil, and the zero value stands for a call without a runner.
type Runner struct {
	// Replicas is set if the runner keeps order.
	Replicas ReplicaReporter
	// HasRead is set for Source.Check, if the runner keeps checkpoints.
	HasRead func(ctx context.Context, group, topic string) (bool, error)
	// Wait and Listener are set for Source.Run.
	Wait     WaitReporter
	Listener Listener
}

type runnerKey struct{}

// WithRunner returns the context for Source.Check or Source.Run. It replaces the value of an outer runner.
func WithRunner(ctx context.Context, r Runner) context.Context {
	return context.WithValue(ctx, runnerKey{}, r)
}

// RunnerOf returns the value of [WithRunner], or the zero value.
func RunnerOf(ctx context.Context) Runner {
	r, _ := ctx.Value(runnerKey{}).(Runner)
	return r
}

// HasRead reports whether the runner's subscriber has a checkpoint of topic in group, under any topic ID.
func HasRead(ctx context.Context, group, topic string) (bool, error) {
	if hasRead := RunnerOf(ctx).HasRead; hasRead != nil {
		return hasRead(ctx, group, topic)
	}
	return false, nil
}

// Source is a consumer.Source that reports its health.
type Source interface {
	Health() error
}

// Listener is called when a source starts to run. The source calls stopped when it stops.
type Listener func(s Source) (stopped func())

// Announce tells the listener of ctx, if there is one, that s runs until stopped is called.
func Announce(ctx context.Context, s Source) (stopped func()) {
	if l := RunnerOf(ctx).Listener; l != nil {
		return l(s)
	}
	return func() {}
}
