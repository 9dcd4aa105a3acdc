package inbox

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// This file has the methods that a runner calls. Package store implements them.

// Check implements [consumer.Checker]. It returns an error if the tables are missing or incompatible,
// the role lacks a grant that `ackafter grants` prints, the server is read-only or commits asynchronously,
// a table is unlogged, the pool or a timeout is too small, or the layout on Citus is unsafe.
// A transient error wraps [consumer.ErrOutage].
func (in *Inbox) Check(ctx context.Context, p consumer.Plan) error {
	return in.engine.Check(ctx, p)
}

// MaxTransactions returns the pool size minus one, but at least one. The spare connection keeps
// handlers that also query the pool from deadlocking.
func (in *Inbox) MaxTransactions() int {
	return in.engine.MaxTransactions()
}

// Heartbeats implements [consumer.Inbox].
func (in *Inbox) Heartbeats() heartbeat.Store {
	return in.engine.Heartbeats()
}

// Checkpoints is called by the runner. Its result is of no use to
// other callers. An inbox that wraps this one supports rewinds by embedding it.
func (in *Inbox) Checkpoints(subscriber string) checkpoint.Store {
	return in.engine.Checkpoints(subscriber)
}

// Session implements [consumer.Inbox]. A session keeps its connection between transactions
// until it is closed or other users of the pool are waiting. It is not safe for concurrent use.
func (in *Inbox) Session(subscriber string) inboxlink.Session[pgx.Tx, *consumer.Message, consumer.Verdict] {
	return in.engine.Session(subscriber)
}

// Process claims ms in a transaction of its own, calls apply with the new ones, and commits. It returns one verdict per
// message. A runner does not call it.
//
// With several new messages, any lock timeout results in [consumer.ErrContention], even if apply has recovered from it with a
// savepoint. Repeat those messages one at a time, as the runner does.
func (in *Inbox) Process(ctx context.Context, subscriber string, ms []*consumer.Message,
	apply func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error) ([]consumer.Verdict, error) {
	return in.engine.Process(ctx, subscriber, ms, apply)
}

// Control implements [consumer.Inbox].
func (*Inbox) Control(tx pgx.Tx) inboxlink.TxControl[pgx.Tx, *consumer.Message, consumer.Failure, consumer.Verdict] {
	return txguard.ControlOf(tx)
}

// Behind implements [consumer.Inbox]. It reports whether a message with m's key is set aside.
// For a runner with KeepOrder, the claim has already read that, and Behind sends no query.
func (in *Inbox) Behind(ctx context.Context, tx pgx.Tx, subscriber string, m *consumer.Message) (behind bool, err error) {
	return in.engine.Behind(ctx, tx, subscriber, m)
}

// DeletedBefore implements [consumer.Inbox]. It returns the cutoff: the time up to which
// retention has deleted deduplication records. A message from before the cutoff may be a duplicate
// although its claim succeeded. The time is zero if no records were deleted.
//
// The time is later by a margin for producers whose clocks are ahead: a tenth of consumer.Config.MinKeep, or
// else of the retention period, up to an hour. And it is zero
// if it lies before the subscriber's first start, because then none of the deleted records were its own.
//
// The first call for a subscriber queries the database. Later claims read the cutoff in their own
// round trip. The error is that of a query, or wraps [consumer.ErrContention] if retention deleted a
// record of this attempt meanwhile; the runner then repeats the attempt.
func (in *Inbox) DeletedBefore(ctx context.Context, tx pgx.Tx) (time.Time, error) {
	return in.engine.DeletedBefore(ctx, tx)
}

// SetAside implements [consumer.Inbox]. It claims the message and stores it in failed_messages.
func (in *Inbox) SetAside(ctx context.Context, subscriber string, f consumer.Failure) (consumer.Verdict, error) {
	return in.engine.SetAside(ctx, subscriber, f)
}

// RetrySession implements [consumer.Inbox]. The session is not safe for concurrent use.
func (in *Inbox) RetrySession(subscriber string, poller inboxlink.Poller[consumer.Failure]) inboxlink.RetrySession[pgx.Tx, consumer.Failure] {
	return in.engine.RetrySession(subscriber, poller)
}

// Claim implements [consumer.Inbox]. It records the real ID of an unidentified message in a retry.
func (in *Inbox) Claim(ctx context.Context, tx pgx.Tx, subscriber string, m *consumer.Message) (consumer.Verdict, error) {
	return in.engine.Claim(ctx, tx, subscriber, m)
}

// RecordDeadLetter adds f to the timeline if Config.Timeline is set, and otherwise does nothing.
// A runner calls it for a message that went to consumer.Config.DeadLetter without a delayed retry.
// It returns the database's error, and waits for at most Config.ClaimTimeout.
func (in *Inbox) RecordDeadLetter(ctx context.Context, subscriber string, f consumer.Failure) error {
	return in.engine.RecordDeadLetter(ctx, subscriber, f)
}

// BeginAttempts implements [consumer.Inbox]. It records the attempts in begun_attempts.
func (in *Inbox) BeginAttempts(ctx context.Context, subscriber string, ids []string, runner string, alone bool) (crashes []int, err error) {
	return in.engine.BeginAttempts(ctx, subscriber, ids, runner, alone)
}

// EndAttempts implements [consumer.Inbox]. It deletes the records of BeginAttempts.
func (in *Inbox) EndAttempts(ctx context.Context, subscriber string, ids []string) error {
	return in.engine.EndAttempts(ctx, subscriber, ids)
}

// StoreDuplicateCounts implements [consumer.Inbox]. It adds any buffered counts to the
// tables duplicate_ages and redeliveries. A role has opted out of these statistics if it lacks what
// `ackafter grants ROLE --uses duplicates` adds: then it drops the counts and returns nil. After an error it keeps
// them for the next call, unless they may have been stored.
func (in *Inbox) StoreDuplicateCounts(ctx context.Context, subscriber string) error {
	return in.engine.StoreDuplicateCounts(ctx, subscriber)
}
