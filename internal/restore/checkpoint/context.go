package checkpoint

import "context"

// A Keeper travels in a context, which passes through any wrapper of a source or an inbox.
type keeperKey struct{}

// NewContext returns a context that carries k. A nil k hides the Keeper of an outer runner.
func NewContext(ctx context.Context, k *Keeper) context.Context {
	return context.WithValue(ctx, keeperKey{}, k)
}

// FromContext returns the Keeper in ctx, or nil.
func FromContext(ctx context.Context) *Keeper {
	k, _ := ctx.Value(keeperKey{}).(*Keeper)
	return k
}

// Attach is FromContext for a source. By calling it with the context of Run, the source promises to
// begin each partition with [Keeper.Start], and to commit only offsets from [Keeper.Save].
func Attach(ctx context.Context) *Keeper {
	k := FromContext(ctx)
	if k != nil {
		k.attached.Store(true)
	}
	return k
}
