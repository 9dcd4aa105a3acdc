package checkpoint

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

const (
	// comparisonWait bounds the wait for a comparison if nothing points to a restore. It lets a group
	// outlast the default session timeout of a member that was killed.
	comparisonWait = 90 * time.Second
	// abandonedAfter is the age at which a checkpoint is taken to have no workers anymore.
	abandonedAfter = 30 * 24 * time.Hour
)

// Row is a record as any process sees it, also one that does not read its partition.
type Row struct {
	Subscriber string
	Partition  Partition
	Record
	// Stale reports that the record was last compared with Kafka on another server, or before a restart.
	Stale bool
	// RestoredAt is when the last restore was detected or declared, or zero.
	RestoredAt time.Time
	// ComparedFor is the time since the first comparison on this server, or zero if there was none.
	ComparedFor time.Duration
	// HasGap reports that the group has skipped offsets about which no operator has decided.
	HasGap bool
	// RecoveryOpen is set only in the row without a subscriber; see [Declaration].
	RecoveryOpen bool
}

// Abandoned reports whether r is too old to have workers.
func (r Row) Abandoned() bool { return r.Age >= abandonedAfter }

// Compared reports whether a worker has compared r with Kafka on this server.
func (r Row) Compared() bool { return r.ComparedFor > 0 }

// Hold says why timers wait for a subscriber.
type Hold struct {
	Subscriber string
	Reason     HoldReason
}

// HoldReason is what timers wait for.
type HoldReason int

const (
	// AwaitsComparison means that a checkpoint has not been compared with Kafka on this server. The server
	// may merely have restarted, so the wait is bounded.
	AwaitsComparison HoldReason = iota + 1
	// AwaitsComparisonOfCopy is like AwaitsComparison, but the database is known to be a copy.
	AwaitsComparisonOfCopy
	// AwaitsRewindDecision means that a partition is Waiting.
	AwaitsRewindDecision
	// AwaitsGapDecision means that a partition is GapWaiting.
	AwaitsGapDecision
	// AwaitsReplay means that a partition is read again, or is about to be.
	AwaitsReplay
)

// Restored reports whether the database is known to be a copy, so that the wait has no bound.
func (h Hold) Restored() bool { return h.Reason != AwaitsComparison }

// Uncompared reports whether a comparison with Kafka is all that timers wait for so far.
func (h Hold) Uncompared() bool {
	return h.Reason == AwaitsComparison || h.Reason == AwaitsComparisonOfCopy
}

// Holds returns the subscribers for which scheduled events and delayed retries wait. They wait for
// every subscriber of the schema, because any message may be the one that cancels them. waited is how
// long the caller has been able to wait for a comparison on this server.
func Holds(rows []Row, waited time.Duration) (holds []Hold) {
	bySubscriber := map[string][]Row{}
	for _, r := range rows {
		bySubscriber[r.Subscriber] = append(bySubscriber[r.Subscriber], r)
	}
	for _, name := range slices.Sorted(maps.Keys(bySubscriber)) {
		reason, held := rewindHold(bySubscriber[name])
		if !held {
			reason, held = comparisonHold(bySubscriber[name], waited)
		}
		if held {
			holds = append(holds, Hold{Subscriber: name, Reason: reason})
		}
	}
	return holds
}

// rewindHold reports whether the state of a row holds timers. A reason that requires operator action comes first.
func rewindHold(rows []Row) (reason HoldReason, held bool) {
	for _, r := range rows {
		switch r.Rewind.State {
		case Waiting:
			return AwaitsRewindDecision, true
		case GapWaiting:
			return AwaitsGapDecision, true
		case ReplayingUncommitted:
			held = held || !r.onlyUnreachedRemain()
		case Normal:
		default:
			held = true
		}
	}
	return AwaitsReplay, held
}

// onlyUnreachedRemain reports whether no worker had reached the rest of the replay of r. Those messages
// cannot have canceled a timer in the lost database.
func (r Record) onlyUnreachedRemain() bool {
	unreached := r.Rewind.unreached
	known := unreached != replay.Offsets{}
	return known && r.Offset >= unreached.First
}

// comparisonHold reports whether a row holds timers because it has not been compared on this server.
func comparisonHold(rows []Row, waited time.Duration) (reason HoldReason, held bool) {
	var stale, moved bool
	var comparedFor time.Duration
	for _, r := range rows {
		if r.Stale && !r.Abandoned() {
			stale = true
			moved = moved || r.Moved
		}
		comparedFor = max(comparedFor, r.ComparedFor)
	}
	switch {
	case !stale:
		return AwaitsComparison, false
	case comparedFor > 0: // the group has formed, so the remaining rows may belong to topics that it no longer reads
		return AwaitsComparison, comparedFor < comparisonWait
	case moved:
		return AwaitsComparisonOfCopy, true
	}
	return AwaitsComparison, waited < comparisonWait
}

// RestoredAt returns the time before which stored work may have run in a lost database, or zero.
//
// metAt is when the caller first read this server as a primary. It is the result during [HasUnrecordedRestore].
// That lasts while the Kafka consumers are stopped, so the current time would not do: every new command would be older.
func RestoredAt(rows []Row, metAt time.Time) (at time.Time) {
	if HasUnrecordedRestore(rows) {
		return metAt
	}
	for _, r := range rows {
		if r.RestoredAt.After(at) {
			at = r.RestoredAt
		}
	}
	return at
}

// HasUnrecordedRestore reports whether the database is a copy, and neither an operator nor a worker has
// recorded the time of its restore.
func HasUnrecordedRestore(rows []Row) bool {
	isUnrecorded := func(r Row) bool {
		recorded := r.Declared || r.Rewind.State == Waiting
		return r.Moved && !r.Abandoned() && !recorded
	}
	return slices.ContainsFunc(rows, isUnrecorded) && !slices.ContainsFunc(rows, Row.Compared)
}

// Ranges returns, by subscriber, which messages may have run before a restore. A position does not name
// the topic's ID, so only the latest record of each partition counts.
func Ranges(rows []Row) map[string]replay.Range {
	oldestFirst := slices.SortedFunc(slices.Values(rows), func(a, b Row) int { return cmp.Compare(b.Age, a.Age) })
	ranges := map[string]replay.Range{}
	for _, row := range oldestFirst {
		r, known := ranges[row.Subscriber]
		if !known {
			r = newRange()
			ranges[row.Subscriber] = r
		}
		name := row.Partition.String()
		r.Ends[name] = row.Rewind.end
		r.Unreached[name] = row.Rewind.unreached
	}
	return ranges
}

func newRange() replay.Range {
	return replay.Range{Ends: replay.Ends{}, Unreached: map[string]replay.Offsets{}}
}
