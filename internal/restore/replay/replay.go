// Package replay tells the code that a handler calls that its message may have run before the
// database was restored. The database has then lost the record of that run, but providers and
// receivers of events have not. Package checkpoint decides which messages these are.
package replay

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// StepError is the error column of a step whose outcome is unknown only because its message may have run
// before a restore. It is stored data, which a trigger also recognizes in the error of a message; see failedrow.LostCall.
const StepError = "the message may have run before the database was restored"

// Blame adds StepError to the text of err, unless that already has it.
func Blame(err error) error {
	if strings.Contains(err.Error(), StepError) {
		return err
	}
	return fmt.Errorf("%w; %s", err, StepError)
}

// Ends has, for each partition that has been replayed, the offset after the last message that may have run
// before the restore, or may be a copy of one. Its keys look like "orders/3". It has no lower bound,
// because a message that was set aside before the backup may have been retried after it.
type Ends map[string]int64

// covers reports whether the message at a position may have run before.
func (e Ends) covers(position string) bool {
	partition, offset, valid := ParsePosition(position)
	end, replayed := e[partition]
	return valid && replayed && offset < end
}

// ParsePosition splits the position of a Kafka message, such as "orders/3@1842".
func ParsePosition(position string) (partition string, offset int64, valid bool) {
	partition, text, _ := strings.Cut(position, "@")
	offset, err := strconv.ParseInt(text, 10, 64)
	return partition, offset, err == nil
}

// Offsets are those from First to before End.
type Offsets struct{ First, End int64 }

// Range describes which messages may have run before a restore.
type Range struct {
	// Ends applies to a subscriber with checkpoints.
	Ends Ends
	// Unreached has the offsets below Ends that no worker had reached, by partition.
	Unreached map[string]Offsets
	// Before applies to any other, for the messages that the database itself has stored or published again.
	// It is the time of the restore, or zero.
	Before time.Time
}

// Covers reports whether the message with a position and a time, which may be zero, may have run before.
func (r Range) Covers(position string, sent time.Time) bool {
	if len(r.Ends) > 0 {
		return r.Ends.covers(position)
	}
	return !sent.IsZero() && sent.Before(r.Before)
}

// CoversMark reports whether the event at a position, whose [Header] says mark, may have run in the lost database.
// In a partition with a checkpoint, the mark adds nothing: the rewind reads the first copy again.
func (r Range) CoversMark(position string, mark Message) bool {
	partition, _, _ := ParsePosition(position)
	_, hasCheckpoint := r.Ends[partition]
	return !hasCheckpoint && !r.Before.IsZero() && mark.Time.Before(r.Before)
}

// IsNew reports whether a message is new although Covers is true for it. That requires an offset that no
// worker had reached, and a key. A producer may have sent a lost message again, and only a key makes that
// copy follow the original, in the same partition, so that the inbox skips it.
func (r Range) IsNew(position string, key []byte) bool {
	partition, offset, valid := ParsePosition(position)
	unreached := r.Unreached[partition]
	inRange := unreached.First <= offset && offset < unreached.End
	return valid && inRange && len(key) > 0
}

// Key is the context key of a *State.
type Key struct{}

// KeyOf is the context key of the Message for one consumer.Message of a batch.
type KeyOf[M any] struct{ Message M }

// State is what a context knows about restores. The source, the inbox and the runner each add their part.
type State struct {
	// Keeper is the *checkpoint.Keeper of a Kafka source, or nil.
	Keeper interface{ Replayed() Range }
	// Stored means that the source keeps its messages in the inbox's database. The inbox then provides their
	// Range, because it sees a restore first.
	Stored bool
	// Message is set for the handler of a message that may have run before a restore.
	Message *Message

	ownRange Range // replaces that of Keeper, if hasRange is set
	hasRange bool
}

// StateOf returns the zero value if ctx has no State.
func StateOf(ctx context.Context) State {
	if s, ok := ctx.Value(Key{}).(*State); ok {
		return *s
	}
	return State{}
}

// Update returns a context whose State is that of ctx after change.
func Update(ctx context.Context, change func(*State)) context.Context {
	s := StateOf(ctx)
	change(&s)
	return context.WithValue(ctx, Key{}, &s)
}

// With returns a context for the handler of m.
func With(ctx context.Context, m Message) context.Context {
	return Update(ctx, func(s *State) { s.Message = &m })
}

// From reports whether ctx belongs to the handler of a message that may have run before a restore.
func From(ctx context.Context) (Message, bool) {
	if m := StateOf(ctx).Message; m != nil {
		return *m, true
	}
	return Message{}, false
}

// WithRange returns a context for handling messages to which r applies.
func WithRange(ctx context.Context, r Range) context.Context {
	return Update(ctx, func(s *State) { s.ownRange, s.hasRange = r, true })
}

// RangeFrom returns the range that applies to the messages of ctx. The caller must not modify its maps.
func RangeFrom(ctx context.Context) Range {
	s := StateOf(ctx)
	if s.hasRange || s.Keeper == nil {
		return s.ownRange
	}
	return s.Keeper.Replayed()
}

// WithStoredSource returns the context for the streams of a source that is State.Stored.
func WithStoredSource(ctx context.Context) context.Context {
	return Update(ctx, func(s *State) { s.Stored = true })
}
