// Package replay tells the code that a handler calls that its message may have run before the
// database was restored. The database has then lost the record of that run, but providers and
// receivers of events have not. Package checkpoint decides which messages these are.
package replay

import (
	"context"
	"time"
)

// Message describes a message that may have run before a restore.
type Message struct {
	// Time is when the message was produced, and so the earliest time at which it may have run.
	// It is zero if that is unknown.
	Time time.Time
}

type key struct{}

// With returns a context for the handler of m.
func With(ctx context.Context, m Message) context.Context {
	return context.WithValue(ctx, key{}, m)
}

// From reports whether ctx belongs to the handler of a message that may have run before a restore.
func From(ctx context.Context) (Message, bool) {
	m, ok := ctx.Value(key{}).(Message)
	return m, ok
}
