package checkpoint

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Assignment is a partition that the group has given to this worker.
type Assignment struct {
	Partition Partition
	// Committed is the group's offset. It is negative if there is none for this topic ID.
	Committed int64
	// Mark is the mark in the metadata of that offset, or empty.
	Mark string
	// Drained reports that the worker which committed that offset had reached the end of the log, and
	// then stopped reading. No later message can have run.
	Drained bool
	// Stopped reports that the worker committed that offset after it had stopped reading before the end of
	// the log. Reached is then its result of [Tracker.Reached].
	//
	// After Drained or Stopped, the source must deliver nothing until a commit has removed that statement.
	Stopped bool
	Reached int64
	// StatesUntried reports that such a worker has committed its result of [Tracker.Untried], which is Untried.
	// The source must remove that statement in the same way.
	StatesUntried bool
	Untried       int64
	// FirstOffset returns the offset of the first message whose timestamp is not before t, or a
	// negative number if there is none. For the zero time, it returns the start of the log.
	FirstOffset func(ctx context.Context, t time.Time) (int64, error)
	// EndOffset returns the offset after the last readable message.
	EndOffset func(ctx context.Context) (int64, error)
}

// Start compares a committed offset with its checkpoint, and returns a Tracker that has the offset
// to read from. The source should commit that offset at once, so that it is marked.
//
// Start waits while the database is unavailable or a rewind requires confirmation. It returns only
// the error of ctx.
func (k *Keeper) Start(ctx context.Context, a Assignment) (*Tracker, error) {
	var t *Tracker
	err := k.guard.retry(ctx, a.Partition, func() (err error) {
		t, err = k.tryStart(ctx, a)
		return err
	})
	if err != nil {
		return nil, err
	}
	k.add(t)
	return t, nil
}

// A comparison is what a worker concludes from a committed offset and the record of its partition.
type comparison int

const (
	// neverRead means that the group has no offset.
	neverRead comparison = iota
	// setByOthers means that the offset has no valid mark. It is trusted, and begins a new series.
	setByOthers
	// gapToRead is like setByOthers, but an operator has asked to read the offsets that were skipped.
	gapToRead
	// complete means that the database has the effects of all messages below the offset.
	complete
	// behind means that the database may lack some of those effects.
	behind
)

// compare compares record with a committed offset. If that is marked, it belongs to the series s.
func compare(record Record, committed int64, s series, marked bool) comparison {
	state := record.Rewind.State
	covered := record.Series == s.id && record.Offset >= committed
	switch {
	case committed < 0:
		return neverRead
	case !marked && state == GapConfirmed:
		return gapToRead
	case !marked:
		return setByOthers
	case covered && !state.awaitsStart():
		return complete
	}
	return behind
}

func (k *Keeper) tryStart(ctx context.Context, a Assignment) (*Tracker, error) {
	firstStart, err := k.isFirstStart(ctx, a)
	if err != nil {
		return nil, err
	}
	record, err := k.open(ctx, a.Partition)
	if err != nil {
		return nil, err
	}
	m, own := k.ownMark(ctx, a)
	superseded := record.Series > m.series.id // a later series has not reached Kafka, or an old offset was put back
	marked := own && !superseded && !record.isCopyAfter(m.series)
	a.Drained = a.Drained && own
	a.Stopped = a.Stopped && marked
	a.StatesUntried = a.StatesUntried && marked

	t := &Tracker{keeper: k, partition: a.Partition, start: a.Committed, last: a.Committed, stored: record}
	switch compare(record, a.Committed, m.series, marked) {
	case neverRead:
		t.unread = true
		t.replaced, err = k.replaced(ctx, a.Partition)
		if err != nil {
			return nil, err
		}
		t.stored, err = k.keepOffset(ctx, a, t.series, record)
	case setByOthers:
		t.beginSeries(a.Committed)
		t.stored, err = k.keepOffset(ctx, a, t.series, record)
	case complete:
		t.series = m.series
		t.stored, err = k.keepOffset(ctx, a, t.series, record)
	case gapToRead:
		beforeGap := series{id: record.Series, first: record.Offset}
		t.stored, err = k.rewind(ctx, a, beforeGap, record)
		t.returnToCheckpoint(beforeGap)
	case behind:
		t.stored, err = k.rewind(ctx, a, m.series, record)
		t.returnToCheckpoint(m.series)
	}
	if err != nil {
		return nil, err
	}
	t.inherited, t.inheritedIsKnown = inheritedReach(ctx, a)
	t.untried = t.inheritedUntried(a, firstStart)
	return t, k.setCompared(ctx, a.Partition)
}

// isCopyAfter reports whether r belongs to a staging copy that has replaced the database of the series s.
func (r Record) isCopyAfter(s series) bool { return !r.hasCheckpoint() && s.id < r.CopiedAt }

// setCompared records that p has been compared on this server. It finishes even if a rebalance cancels ctx,
// because the next owner would otherwise begin the same replay again.
func (k *Keeper) setCompared(ctx context.Context, p Partition) error {
	ctx, cancel := syncutil.WithGracePeriod(ctx, time.Second)
	defer cancel()
	return k.useStore(ctx, func(ctx context.Context) error { return k.guard.Store.SetCompared(ctx, k.server, p) })
}

// open returns the record of p, which it creates if necessary. Nothing is decided from a table that is
// half loaded, because Store.Open fails until a restore that is in progress has finished.
func (k *Keeper) open(ctx context.Context, p Partition) (record Record, err error) {
	err = k.useStore(ctx, func(ctx context.Context) error {
		if _, err := k.load(ctx); err != nil { // verifies the server
			return err
		}
		moved, err := k.guard.Store.Open(ctx, p)
		if err != nil {
			return err
		}
		records, err := k.load(ctx, p)
		record = records[p]
		record.Moved = moved
		return err
	})
	return record, err
}

// replaced calls Store.Replaced.
func (k *Keeper) replaced(ctx context.Context, p Partition) (replaced bool, err error) {
	err = k.useStore(ctx, func(ctx context.Context) (err error) {
		replaced, err = k.guard.Store.Replaced(ctx, p)
		return err
	})
	return replaced, err
}

// ownMark returns the mark of the committed offset, if this subscriber has committed it.
func (k *Keeper) ownMark(ctx context.Context, a Assignment) (m mark, ok bool) {
	m, ok = parseMark(a.Mark)
	if !ok || m.offset != a.Committed {
		return m, false
	}
	if m.owner != ownerOf(k.guard.Subscriber, a.Partition) {
		k.guard.Logger.WarnContext(ctx, "another subscriber committed this group's offset, unless it was copied from another group: "+
			"if you have renamed the consumer, restore its name and keep the group, because the deduplication records belong to that name; "+
			"otherwise subscribers that share a group each miss the messages that the other gets, so give each its own; "+
			"for either remedy and the gap that follows, see docs/messages.md#changing-a-setting-an-id-or-a-key",
			"ackafter.stream", a.Partition.String(), "messaging.consumer.group.name", a.Partition.Group)
		return m, false
	}
	return m, true
}
