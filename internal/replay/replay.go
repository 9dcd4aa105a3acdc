// Package replay tells the code that a handler calls that its message may have run before the
// database was restored. The database has then lost the record of that run, but providers and
// receivers of events have not. Package checkpoint decides which messages these are.
package replay

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// Header marks an event that may have been published before a restore, with the same ID and perhaps
// another body. Its value is the earliest time of that in RFC 3339, or "true" if that is unknown, as for
// an event that the handler of a replayed message writes again. The name and the values are stored data.
const Header = "ackafter-replay"

// Message describes a message that may have run before a restore.
type Message struct {
	// Time is when the message was produced, and so the earliest time at which it may have run.
	// It is zero if that is unknown.
	Time time.Time
}

// Key is the context key of a Message.
type Key struct{}

// KeyOf is the context key of the Message for one consumer.Message of a batch.
type KeyOf[M any] struct{ Message M }

// With returns a context for the handler of m.
func With(ctx context.Context, m Message) context.Context {
	return context.WithValue(ctx, Key{}, m)
}

// From reports whether ctx belongs to the handler of a message that may have run before a restore.
func From(ctx context.Context) (Message, bool) {
	m, ok := ctx.Value(Key{}).(Message)
	return m, ok
}

// Ends has, for each partition that has been replayed, the first offset that cannot have run before
// the restore. Its keys look like "orders/3". It has no lower bound, because a message that was set
// aside before the backup may have been retried after it.
type Ends map[string]int64

// covers reports whether the message at a position, such as "orders/3@1842", may have run before.
func (e Ends) covers(position string) bool {
	partition, text, _ := strings.Cut(position, "@")
	end, replayed := e[partition]
	if !replayed {
		return false
	}
	offset, err := strconv.ParseInt(text, 10, 64)
	return err == nil && offset < end
}

// Range describes which messages may have run before a restore.
type Range struct {
	// Ends applies to a subscriber with checkpoints.
	Ends Ends
	// Before applies to any other, for the messages that the database itself has stored. It is the time
	// of the restore, or zero.
	Before time.Time
}

// Covers reports whether the message with a position and a time, which may be zero, may have run before.
func (r Range) Covers(position string, sent time.Time) bool {
	if len(r.Ends) > 0 {
		return r.Ends.covers(position)
	}
	return !sent.IsZero() && sent.Before(r.Before)
}

type rangeKey struct{}

// WithRange returns a context for handling messages to which the result of current applies.
func WithRange(ctx context.Context, current func() Range) context.Context {
	return context.WithValue(ctx, rangeKey{}, current)
}

// RangeFrom returns the range that applies to the messages of ctx. The caller must not modify its Ends.
func RangeFrom(ctx context.Context) Range {
	if current, ok := ctx.Value(rangeKey{}).(func() Range); ok {
		return current()
	}
	return Range{}
}

type storedKey struct{}

// WithStoredSource returns the context for the streams of a source that keeps its messages in the
// inbox's database. The inbox then provides their Range, because it sees a restore first.
func WithStoredSource(ctx context.Context) context.Context {
	return context.WithValue(ctx, storedKey{}, true)
}

// HasStoredSource reports whether ctx comes from WithStoredSource.
func HasStoredSource(ctx context.Context) bool { return ctx.Value(storedKey{}) != nil }
