package recovery

import (
	"context"
	"log/slog"
)

// Drain connects one retry poller of a runner with the PostgreSQL inbox. The poller calls
// consumer.Inbox.RetryDue repeatedly, with the same Drain. Through
// it, a call can take a batch of messages, and can leave its connection to the next call.
//
// Each call has these steps:
//
//  1. The poller calls Begin, and then RetryDue.
//  2. The inbox takes messages within the Limits, and reports them with Took.
//  3. The inbox calls RetryDue's apply with the first message only. The poller handles all of Batch.
//  4. If a batch fails, the poller may name the message at fault with Blame. The inbox leaves the
//     messages unchanged, and the call returns the error. Later calls take that message alone, or each
//     message of the batch alone if none was named.
//  5. If the call succeeds, the inbox may take the next messages in the round trip of the commit. It
//     then passes their open transaction to SetNext. The poller must call RetryDue again or CloseNext.
//
// With the zero Drain, a call takes one message under a lease.
//
// F is consumer.Failure, which this package cannot import. A Drain is not safe for concurrent use.
type Drain[F any] struct {
	Poller[F]
	Limits

	call call[F]
	next OpenRetry // passes from one call to the next
}

// Poller describes the runner to the inbox. It never changes.
type Poller[F any] struct {
	// KeepOrder is consumer.Plan.KeepOrder: a stored message blocks the later ones of its key.
	KeepOrder bool
	// OnePerKey limits a batch to one message per key.
	OnePerKey bool
	// Logger is the runner's logger.
	Logger *slog.Logger

	// OnCount receives the number of messages that are due or behind another one, every few seconds.
	OnCount func(int64)
	// OnBlocked receives the keys with the most messages behind a stored one, about once a minute.
	OnBlocked func(context.Context, BlockedKey)
	// Identifies reports whether the runner finds the ID of a message that was stored without one.
	Identifies func(context.Context, F) bool
}

// Limits says what one call of RetryDue may take.
type Limits struct {
	// Limit is the maximum size of a batch. Zero allows one message, and requires a lease: a mark that
	// the inbox commits before the handler runs, so that a crash of the process is counted.
	Limit int
	// Pollers is the number of pollers that share the backlog. The call leaves messages for the others.
	Pollers int
	// Accepts reports whether the call may take the message with the given ID. Nil accepts all.
	Accepts func(id string) bool
	// PausedTopics lists the topics whose messages the call skips.
	PausedTopics []string
	// More reports whether the poller will call RetryDue again at once if this call succeeds.
	More func() bool
}

// call is what has happened in the current or latest call of RetryDue.
type call[F any] struct {
	batch       []F
	fromBacklog bool
	blamed      string
}

// OpenRetry is an open transaction of the inbox, which has locked the messages of the next call.
type OpenRetry interface {
	// Close rolls back and releases the connection. The messages stay due.
	Close(context.Context)
}

// Begin sets the limits of the next call, and forgets the previous one except for its OpenRetry.
func (d *Drain[F]) Begin(limits Limits) {
	d.Limits = limits
	d.call = call[F]{}
}

// Took records the messages that the call has locked, in order. fromBacklog reports that the inbox
// has detected a backlog, and has therefore taken them without a lease.
func (d *Drain[F]) Took(fs []F, fromBacklog bool) {
	d.call.fromBacklog = fromBacklog
	if len(fs) > 1 {
		d.call.batch = fs
	}
}

// Batch returns the messages of the call if there are several, and otherwise nil.
func (d *Drain[F]) Batch() []F { return d.call.batch }

// FromBacklog reports whether the call took its messages from a backlog.
func (d *Drain[F]) FromBacklog() bool { return d.call.fromBacklog }

// Blame records the ID of the message that made the batch fail.
func (d *Drain[F]) Blame(id string) { d.call.blamed = id }

// Blamed returns the ID that was passed to Blame, or "".
func (d *Drain[F]) Blamed() string { return d.call.blamed }

// SetNext leaves s to the next call, which takes it over with SetNext(nil).
func (d *Drain[F]) SetNext(s OpenRetry) { d.next = s }

// Next returns the OpenRetry that waits for the next call, or nil.
func (d *Drain[F]) Next() OpenRetry { return d.next }

// CloseNext closes the OpenRetry that waits for the next call, if there is one.
func (d *Drain[F]) CloseNext(ctx context.Context) {
	if d.next != nil {
		d.next.Close(ctx)
		d.next = nil
	}
}

// BlockedKey describes the first stored message of a key, behind which others wait.
type BlockedKey struct {
	ID, Reason, Error string
	Waiting           int64 // messages behind it
	Keys              int64 // all blocked keys of the subscriber
}
