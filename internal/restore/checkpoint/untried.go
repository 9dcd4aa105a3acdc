package checkpoint

import "context"

// This file decides which messages need a crash marker. See "Crash markers" in the package comment.

// MayBeRedelivered reports whether an earlier owner of the partition may have run the message at offset. A nil
// Tracker reports true.
func (t *Tracker) MayBeRedelivered(offset int64) bool { return t == nil || offset < t.untried }

// Untried is like [Tracker.Reached], but its result only spares the next owner crash markers. It can therefore
// be lower, and it is also known after [Keeper.DistrustOffsets].
func (t *Tracker) Untried() (offset int64, known bool) {
	own, _ := t.keeper.reach.end(t.partition)
	return max(own, t.untried), t.untried != OpenEnd
}

// inheritedUntried returns the first offset that no earlier owner has tried, or OpenEnd if that is unknown.
// t.inherited must be set.
func (t *Tracker) inheritedUntried(a Assignment, firstStart bool) int64 {
	switch {
	case firstStart:
		return 0
	case a.StatesUntried:
		return a.Untried
	case t.inheritedIsKnown:
		return t.inherited
	}
	return OpenEnd
}

// isFirstStart reports whether the subscriber has never started the partition. Call it before the record is opened.
// A missing offset alone would prove nothing, because a group can lack one after every crash.
func (k *Keeper) isFirstStart(ctx context.Context, a Assignment) (first bool, err error) {
	if a.Committed >= 0 {
		return false, nil
	}
	err = k.useStore(ctx, func(ctx context.Context) error {
		opened, err := k.guard.Store.Opened(ctx, a.Partition)
		first = !opened
		return err
	})
	return first, err
}
