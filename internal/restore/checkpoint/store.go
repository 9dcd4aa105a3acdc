package checkpoint

import (
	"context"
	"errors"
	"strconv"
	"time"
)

// Partition identifies a partition as one consumer group reads it.
type Partition struct {
	Group   string
	Topic   string
	TopicID string // empty if the brokers have no topic IDs
	Number  int
}

// String returns "orders/3".
func (p Partition) String() string { return p.Topic + "/" + strconv.Itoa(p.Number) }

// Store holds the checkpoints of one subscriber. Its values must be comparable.
//
// A server is an opaque text that changes whenever the database may have lost transactions. Methods
// that take one change nothing on another server, and return [ErrChanged].
type Store interface {
	// Check returns an error unless the store is usable.
	Check(ctx context.Context) error
	// Load returns the server, which must be writable, and the records that exist for partitions.
	Load(ctx context.Context, partitions []Partition) (server string, records map[Partition]Record, err error)
	// Open adds a record without a series, unless p has a record, and returns Record.Moved. It fails
	// while the store is being restored.
	Open(ctx context.Context, p Partition) (moved bool, err error)
	// Opened reports whether Open has added a record of p's topic and number, in any group and under any topic ID.
	Opened(ctx context.Context, p Partition) (bool, error)
	// HasRead reports whether group has a checkpoint of topic, under any topic ID.
	HasRead(ctx context.Context, group, topic string) (bool, error)
	// Replaced reports whether the group has checkpoints of p's topic under another topic ID.
	Replaced(ctx context.Context, p Partition) (bool, error)
	// SetRestored sets Row.RestoredAt to the time of the first comparison on a new server, or else to now. With
	// a later time, the events that handlers have written since would count as older than the restore. It replaces
	// the earlier time of an operator's declaration, because the lost database may have stayed in use after that.
	SetRestored(ctx context.Context, p Partition) error
	// SetCompared records that the checkpoint of p has been compared with Kafka on server.
	SetCompared(ctx context.Context, server string, p Partition) error
	// AddGap records that the group was moved past the offsets from first to before end, and adds note
	// to the history. Repeating it has no effect.
	AddGap(ctx context.Context, p Partition, first, end int64, note string) error
	// Advance applies updates. A record becomes Normal, unless its replay has not reached its end. It returns
	// ErrChanged if a record does not meet the conditions of its update; the others may be applied.
	Advance(ctx context.Context, server string, updates []Update) error
	// SetRewind stores the series, offset and rewind of next. It returns ErrChanged unless the record still
	// has the series, offset and stored state of previous.
	//
	// If next begins a replay, SetRewind adds its note to the history. The other Normal records were restored
	// too, so it extends their last replays to their checkpoints. Unless previous has moved, their workers may
	// not notice the restore, so it also makes them forget their unreached offsets. It changes no other record
	// if [Record.ResumesAfterRelease] is true.
	SetRewind(ctx context.Context, server string, p Partition, previous, next Record) error
}

// ErrChanged reports that the database is not in the state that this worker last saw.
var ErrChanged = errors.New("the database server or a checkpoint has changed")

// Record is the stored state of a partition.
type Record struct {
	// CopiedAt is when the database was prepared as a staging copy, in Unix microseconds, or zero.
	CopiedAt int64
	Series   int64         // zero before the first checkpoint
	Offset   int64         // the checkpoint
	Age      time.Duration // since the checkpoint was written; very long if there is none
	Rewind   Rewind

	// Moved reports that the partition, under any topic ID, was last compared in a database from which this
	// one was copied, by a restore or by asynchronous replication. A restart does not count.
	Moved bool
	// Declared reports that an operator has declared a restore since the last comparison.
	Declared bool
	// Released reports that a restore was recorded since the last comparison, but that an operator has released or
	// retired the subscriber. Store.Open reports such a record as moved, although it holds no timers.
	Released bool
}

// ResumesAfterRelease reports whether the change from r to next only continues the recovery from a restore that is
// already recorded. That may happen days later, so the work that others have stored since must not count as restored.
// A loss of committed offsets does not qualify, because it may come from a later restore.
func (r Record) ResumesAfterRelease(next Record) bool {
	state := next.Rewind.State
	return r.Released && (state == Normal || state == ReplayingUncommitted)
}

func (r Record) hasCheckpoint() bool { return r.Series != 0 }

// Update advances the checkpoint of a partition. The record must belong to the series Replaces or
// Series, and have at least the offset Previous. Within a series, the offset never decreases.
type Update struct {
	Partition        Partition
	Replaces, Series int64
	Previous, Offset int64
	// SawConfirmation reports that the worker knows of a confirmed rewind or gap. Otherwise a confirmed
	// record has changed, and the update would erase an operator's decision.
	SawConfirmation bool
}
