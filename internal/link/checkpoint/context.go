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

type guardKey struct{}

// ForCheck returns the context for a source's startup check; see [HasRead]. g may be nil.
func (g *Guard) ForCheck(ctx context.Context) context.Context {
	return context.WithValue(ctx, guardKey{}, g)
}

// HasRead reports whether the subscriber of ctx has a checkpoint of topic in group, under any topic ID. It reports
// false without a Guard.
func HasRead(ctx context.Context, group, topic string) (bool, error) {
	g, _ := ctx.Value(guardKey{}).(*Guard)
	if g == nil {
		return false, nil
	}
	return g.Store.HasRead(ctx, group, topic)
}
