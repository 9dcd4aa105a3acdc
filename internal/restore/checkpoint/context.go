package checkpoint

import (
	"context"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

// NewContext returns a context that carries k through any wrapper of a source or an inbox. A nil k hides
// the Keeper of an outer runner.
func NewContext(ctx context.Context, k *Keeper) context.Context {
	return replay.Update(ctx, func(s *replay.State) { s.Keeper = k })
}

// FromContext returns the Keeper in ctx, or nil.
func FromContext(ctx context.Context) *Keeper {
	k, _ := replay.StateOf(ctx).Keeper.(*Keeper)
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
