package recovery

import (
	"context"
	"log/slog"
)

// Drain lets one poller's calls of consumer.FailureInbox.RetryDue retry several messages in one
// transaction, and keep their connection. F is consumer.Failure. It is not safe for concurrent use.
type Drain[F any] struct {
	// The runner sets these fields.

	// Inbox is consumer.Config.Inbox. A wrapper expects one message per call of apply, so only
	// this inbox itself may form a batch.
	Inbox     any
	KeepOrder bool
	// OnePerKey limits a batch to one message per key.
	OnePerKey bool
	// Limit is the maximum size of a batch. Zero requires a single retry under a lease.
	Limit int
	// Pollers is the number of pollers that share the backlog.
	Pollers int
	// More reports whether the poller will call RetryDue again at once if this call succeeds.
	More func() bool
	// OnCount receives the number of messages that are due or behind another one, every few seconds.
	OnCount func(int64)
	// OnBlocked receives the keys with the most messages behind a stored one, about once a minute.
	OnBlocked func(context.Context, BlockedKey)
	// Identifies reports whether the runner finds the ID of a message that was stored without one.
	Identifies func(context.Context, F) bool
	// Logger reports that retries wait for a replay.
	Logger *slog.Logger
	// Blamed is the ID of the message that made a batch fail, or empty if that is unknown.
	// The runner sets it when RetryDue calls failed.
	Blamed string

	// The inbox sets these fields in each call.

	// Backlog reports that the call took its messages from a backlog.
	Backlog bool
	// Batch has the call's messages in order if there are several. RetryDue calls apply only with the
	// first, and the runner handles all. If that fails, they stay unchanged and are retried separately.
	Batch []F
	// Next is an open transaction with the messages of the next call, or nil. The poller must make
	// that call or close it.
	Next interface{ Close(context.Context) }
}

// BlockedKey describes the first stored message of a key, behind which others wait.
type BlockedKey struct {
	ID, Reason, Error string
	Waiting           int64 // messages behind it
	Keys              int64 // all blocked keys of the subscriber
}

// These texts in failed_messages.error are stored data.
const (
	// DependencyPrefix begins the error of a message that waits for a dependency
	// that its handler reports as unavailable.
	DependencyPrefix = "waiting for a dependency: "
	// Identified ends the error of an unidentified message that is retried because a runner has found its ID.
	Identified = "a corrected Config.MessageID finds the ID of this message"
)

type drainKey struct{}

// WithDrain returns a context for RetryDue.
func WithDrain[F any](ctx context.Context, d *Drain[F]) context.Context {
	return context.WithValue(ctx, drainKey{}, d)
}

// DrainOf returns the Drain of ctx, or nil.
func DrainOf[F any](ctx context.Context) *Drain[F] {
	d, _ := ctx.Value(drainKey{}).(*Drain[F])
	return d
}
