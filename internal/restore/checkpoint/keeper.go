package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Keeper keeps the checkpoints of one run of a source, on one database server. It is safe for
// concurrent use.
type Keeper struct {
	guard    *Guard
	server   string
	stop     context.CancelFunc // stops the source
	turn     chan struct{}      // a lock: one use of the store at a time, and so one connection
	attached atomic.Bool
	claimed  atomic.Bool // a message was claimed since watch last looked
	changed  atomic.Bool // the database has changed, so nothing more may be saved
	reach    reach

	mu       sync.Mutex // also guards the fields of each Tracker
	trackers map[*Tracker]struct{}
	replayed replay.Range
}

// Attached reports whether a source has called [Attach].
func (k *Keeper) Attached() bool { return k.attached.Load() }

// ServerFor returns the server on which messages must be claimed, or "" unless k uses store.
func (k *Keeper) ServerFor(store Store) string {
	if k.guard.Store != store {
		return ""
	}
	k.claimed.Store(true)
	return k.server
}

// Save stores offsets as checkpoints, usually in one statement. Every message below them must be
// settled. It returns the mark to commit with each offset. After an error, none may be committed.
// Calls for one Tracker must not overlap.
func (k *Keeper) Save(ctx context.Context, offsets map[*Tracker]int64) (map[*Tracker]string, error) {
	marks := make(map[*Tracker]string, len(offsets))
	updates := map[*Tracker]Update{}
	for t, offset := range offsets {
		m, update, needed := t.prepare(offset)
		marks[t] = m.String()
		if needed {
			updates[t] = update
		}
	}
	if len(updates) == 0 {
		return marks, nil
	}
	if err := k.useStore(ctx, func(ctx context.Context) error { return k.advance(ctx, updates) }); err != nil {
		return nil, fmt.Errorf("store the checkpoints: %w", err)
	}
	return marks, nil
}

// advance applies updates. Call it within useStore.
func (k *Keeper) advance(ctx context.Context, updates map[*Tracker]Update) error {
	for t := range updates {
		if err := k.reportGap(ctx, t); err != nil {
			return err
		}
	}
	if err := k.guard.Store.Advance(ctx, k.server, slices.Collect(maps.Values(updates))); err != nil {
		return err
	}
	for t, update := range updates {
		t.applied(update)
	}
	return nil
}

// reportGap reports the offsets that t is about to skip, if any. Only an operator knows whether they
// were skipped on purpose, handled by another client, or lost in a restore.
func (k *Keeper) reportGap(ctx context.Context, t *Tracker) error {
	first, end := t.gap()
	if first >= end {
		return nil
	}
	note := describe(t.partition, first, end) + " were skipped, because the group's offset was set without a checkpoint"
	if err := k.guard.Store.AddGap(ctx, t.partition, first, end, note); err != nil {
		return err
	}
	k.guard.Logger.WarnContext(ctx, "the group's offset is beyond the checkpoint, so the database may lack the effects of the messages in between",
		"ackafter.stream", t.partition.String(), "error", note+": see `ackafter rewinds list` and "+DecisionGuide)
	return nil
}

// add registers a tracker that has started.
func (k *Keeper) add(t *Tracker) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.trackers[t] = struct{}{}
	k.reach.watch(t.partition)
	k.setReplayed(t.partition, t.stored.Rewind)
}

// setReplayed updates the result of Replayed for p. It replaces the maps, because handlers read the previous
// ones. The caller holds k.mu.
func (k *Keeper) setReplayed(p Partition, r Rewind) {
	name := p.String()
	end, known := k.replayed.Ends[name]
	unchanged := end == r.end && k.replayed.Unreached[name] == r.unreached
	if known && unchanged {
		return
	}
	next := newRange()
	maps.Copy(next.Ends, k.replayed.Ends)
	maps.Copy(next.Unreached, k.replayed.Unreached)
	next.Ends[name] = r.end
	next.Unreached[name] = r.unreached
	k.replayed = next
}

// Replayed returns which messages of the started partitions may have run before a restore. k may be nil.
func (k *Keeper) Replayed() replay.Range {
	if k == nil {
		return replay.Range{}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.reach.usable() {
		return replay.Range{Ends: k.replayed.Ends}
	}
	return k.replayed
}

// useStore calls use while no other goroutine uses the store. ErrChanged stops the source.
func (k *Keeper) useStore(ctx context.Context, use func(context.Context) error) error {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if k.changed.Load() {
		return ErrChanged
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	err := use(ctx)
	if errors.Is(err, ErrChanged) {
		k.changed.Store(true)
		k.stop()
	}
	return err
}

// load is Store.Load on k's server. Call it within useStore.
func (k *Keeper) load(ctx context.Context, partitions ...Partition) (map[Partition]Record, error) {
	server, records, err := k.guard.Store.Load(ctx, partitions)
	if err == nil && server != k.server {
		return nil, ErrChanged
	}
	return records, err
}

// watch verifies the checkpoints until ctx is canceled. Without it, an idle partition would not
// notice a failover until its next message.
func (k *Keeper) watch(ctx context.Context) {
	activeAt := time.Now()
	var verifiedAt time.Time
	for syncutil.Sleep(ctx, pollInterval) {
		if k.claimed.Swap(false) {
			activeAt = time.Now()
		}
		if time.Since(activeAt) > idleAfter && time.Since(verifiedAt) < idlePollInterval {
			continue
		}
		verifiedAt = time.Now()
		if err := k.useStore(ctx, k.verify); err != nil { // the runner reports an outage
			activeAt = time.Now()
		}
	}
}

// verify returns ErrChanged if the database lacks a checkpoint that this worker has seen there, or if
// an operator has declared a restore.
func (k *Keeper) verify(ctx context.Context) error {
	expected := k.storedCheckpoints()
	partitions := make([]Partition, 0, len(expected))
	for p := range expected {
		partitions = append(partitions, p)
	}
	records, err := k.load(ctx, partitions...)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for p, want := range expected {
		got := records[p]
		lost := got.Series != want.Series || got.Offset < want.Offset
		if lost || got.Declared {
			return ErrChanged
		}
		k.setReplayed(p, got.Rewind) // an operator may have accepted a gap
	}
	return nil
}

// storedCheckpoints returns the checkpoints of the open trackers whose series is in the database.
func (k *Keeper) storedCheckpoints() map[Partition]Record {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := make(map[Partition]Record, len(k.trackers))
	for t := range k.trackers {
		if t.seriesIsStored() {
			all[t.partition] = t.stored
		}
	}
	return all
}
