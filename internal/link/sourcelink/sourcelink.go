// Package sourcelink lets a running source tell its runner about itself. A wrapper hides the
// optional methods of a source, but it passes on the context of Run, which carries this link.
package sourcelink

import "context"

// Source is a consumer.Source that reports its health.
type Source interface {
	Health() error
}

// Listener is called when a source starts to run. The source calls stopped when it stops.
type Listener func(s Source) (stopped func())

type key struct{}

// WithListener returns the context for Source.Run. It replaces the listener of an outer runner.
func WithListener(ctx context.Context, l Listener) context.Context {
	return context.WithValue(ctx, key{}, l)
}

// Announce tells the listener of ctx, if there is one, that s runs until stopped is called.
func Announce(ctx context.Context, s Source) (stopped func()) {
	if l, ok := ctx.Value(key{}).(Listener); ok {
		return l(s)
	}
	return func() {}
}
