package checkpoint

import (
	"context"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

// This file tracks how far the messages of a partition may have run. See "Replays" in the package comment.

// reach is what the handlers of one Keeper may have run. It is safe for concurrent use.
type reach struct {
	mu       sync.Mutex
	ends     map[string]int64 // by started partition, the offset after the highest one that may have run
	unusable bool             // see Keeper.DistrustOffsets
}

// watch adds a partition that has started.
func (r *reach) watch(p Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ends == nil {
		r.ends = map[string]int64{}
	}
	r.ends[p.String()] = max(r.ends[p.String()], 0)
}

func (r *reach) end(p Partition) (end int64, usable bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ends[p.String()], !r.unusable
}

func (r *reach) usable() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.unusable
}

// MayRun must be called before the message at a position is given to a handler, or is stored for
// one. It does nothing on a nil Keeper.
func (k *Keeper) MayRun(position string) {
	if k == nil {
		return
	}
	partition, offset, valid := replay.ParsePosition(position)
	k.reach.mu.Lock()
	defer k.reach.mu.Unlock()
	end, started := k.reach.ends[partition]
	if !valid || !started { // a wrapper has changed the position
		k.reach.unusable = true
		return
	}
	k.reach.ends[partition] = max(end, offset+1)
}

// DistrustOffsets must be called before a message runs whose key is not that of its Kafka record. A
// copy of it can be in any partition, so it is not new merely because no worker had reached its offset.
// It does nothing on a nil Keeper.
func (k *Keeper) DistrustOffsets() {
	if k == nil {
		return
	}
	k.reach.mu.Lock()
	defer k.reach.mu.Unlock()
	k.reach.unusable = true
}

// Reached returns the first offset that no worker can have run, on any server, if that is known. It is
// final once the runner has released the partition's stream.
func (t *Tracker) Reached() (offset int64, known bool) {
	own, usable := t.keeper.reach.end(t.partition)
	return max(own, t.inherited), usable && t.inheritedIsKnown
}

// endOffsetTimeout keeps an offline partition from holding up the start of the others.
const endOffsetTimeout = 2 * time.Second

// inheritedReach returns the first offset that no earlier owner of the partition can have run. That is
// the end of the log, unless the last one has stated it.
func inheritedReach(ctx context.Context, a Assignment) (offset int64, known bool) {
	if offset, stated := a.statedReach(); stated {
		return offset, true
	}
	ctx, cancel := context.WithTimeout(ctx, endOffsetTimeout)
	defer cancel()
	offset, err := a.EndOffset(ctx)
	return offset, err == nil
}

// statedReach returns the first offset that cannot have run, if the last owner has stated it in its commit.
func (a Assignment) statedReach() (offset int64, stated bool) {
	switch {
	case a.Drained:
		return a.Committed, true
	case a.Stopped:
		return max(a.Reached, a.Committed), true
	}
	return 0, false
}

// unreachedOffsets returns the offsets of a replay up to end that no worker had reached, or the zero value if
// none are known. If work is known to be lost, a backlog is not new: even with keys, it may repeat a lost message
// or step of another partition. It stays so if a switchover interrupts its replay.
func unreachedOffsets(a Assignment, record Record, end int64, lost bool) replay.Offsets {
	if lost && !a.Drained {
		return replay.Offsets{}
	}
	first, stated := a.statedReach()
	first = max(first, record.Offset, record.Rewind.reached())
	known := stated && record.Rewind.end <= end // otherwise an earlier replay extends beyond this one
	if !known || first >= end {
		return replay.Offsets{}
	}
	return replay.Offsets{First: first, End: end}
}
