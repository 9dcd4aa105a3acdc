// Package startup lets the parts of an app share the checks that each would otherwise repeat when it starts.
package startup

import (
	"context"

	"golang.org/x/sync/singleflight"
)

type contextKey struct{}

// NewContext returns a context for parts that start and stop together.
func NewContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, new(singleflight.Group))
}

// Share returns the result of check. If another part under the same [NewContext] is running a check with that key, Share
// waits for its result instead. No result is kept, so a part that tries again sees what has changed.
//
// The callers of a key must have the same T, and must not modify it. Share is safe for concurrent use.
func Share[T any](ctx context.Context, key string, check func() (T, error)) (T, error) {
	running, ok := ctx.Value(contextKey{}).(*singleflight.Group)
	if !ok {
		return check()
	}
	result, err, _ := running.Do(key, func() (any, error) { return check() })
	return result.(T), err
}
