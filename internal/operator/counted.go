package operator

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
)

// ErrNotCounted is wrapped if a bulk change would affect messages that its confirmation has not counted.
var ErrNotCounted = errors.New("other messages match than were counted")

// These texts precede the number of counted messages that a bulk change has not affected.
const (
	LeftSinceCount = "Messages left out because they have run or were changed since the count"
	SkippedAsBusy  = "Messages skipped as busy, because a worker or another operator was handling them"
)

// Counted binds a bulk change to the messages that its confirmation has counted.
type Counted struct {
	Messages int64
	At       time.Time // by the database's clock
	// Sequence is the value for failures.Filter.MaxSequence. It is zero for discarded messages, which At bounds.
	Sequence int64
	// Digest identifies the messages. It is zero if they are discarded, and so cannot change, or if there are too many.
	Digest uint64
	// Content identifies their bodies and reasons, and for a discard their errors. Zero means that it is unknown.
	Content uint64
}

// Narrow returns f without the messages that were set aside or restored since the count.
func (c Counted) Narrow(f failures.Filter) failures.Filter {
	if f.FailedBefore.IsZero() || c.At.Before(f.FailedBefore) {
		f.FailedBefore = c.At
	}
	f.MaxSequence = c.Sequence
	return f
}

const countedFormat = "%d.%d.%d"

// ContentSeparator precedes Counted.Content in the result of [Counted.String].
const ContentSeparator = "_"

// String returns the form for a URL or a flag. It ends with the digests, if there are any.
func (c Counted) String() string {
	text := fmt.Sprintf(countedFormat, c.Messages, c.Sequence, c.At.UnixMicro())
	if c.Digest != 0 {
		text += "-" + strconv.FormatUint(c.Digest, 16)
	}
	if c.Content != 0 {
		text += ContentSeparator + strconv.FormatUint(c.Content, 16)
	}
	return text
}

// ParseCounted parses the result of [Counted.String].
func ParseCounted(text string) (Counted, error) {
	var c Counted
	var at int64
	messages, content, _ := strings.Cut(text, ContentSeparator)
	bounds, digest, _ := strings.Cut(messages, "-")
	c.Content, _ = strconv.ParseUint(content, 16, 64)
	c.Digest, _ = strconv.ParseUint(digest, 16, 64) // the comparison below rejects an invalid one
	_, err := fmt.Sscanf(bounds, countedFormat, &c.Messages, &c.Sequence, &at)
	c.At = time.UnixMicro(at)
	if err != nil || c.String() != text || min(c.Messages, c.Sequence) < 0 || at <= 0 {
		return Counted{}, fmt.Errorf("%.100q is not the value of a count: count the messages again", text)
	}
	return c, nil
}

// Verb is what a [Bulk] does to its messages.
type Verb string

// The verbs, as a button shows them.
const (
	Retry   Verb = "Retry"
	Discard Verb = "Discard"
	Restore Verb = "Restore"
)

// Bulk counts the messages of a bulk change, and later selects only those.
type Bulk struct {
	Verb   Verb
	Pool   *pgxpool.Pool
	Schema string
	Store  *failures.Store
}

// lastSequenceSQL uses the index failed_messages_newest.
const lastSequenceSQL = `select coalesce(max(sequence - 0), 0) from {schema}."failed_messages"`

// Count counts the messages that the change would affect with f.
func (b Bulk) Count(ctx context.Context, f failures.Filter) (c Counted, err error) {
	c.At, err = Now(ctx, b.Pool)
	if err != nil {
		return c, err
	}
	if b.Verb != Restore {
		last, err := queryFailed(ctx, b.Pool, b.Schema, pgx.RowTo[int64], lastSequenceSQL)
		if err != nil {
			return c, err
		}
		c.Sequence = last[0]
	}
	found, err := b.identify(ctx, c.Narrow(f), c.At)
	found.At = c.At
	found.Sequence = c.Sequence
	return found, err
}

// Select returns f for only the messages of c, and their number. The error wraps [ErrNotCounted] if others have joined
// or replaced them, as when a message now has the error that f names.
//
// It leaves out a message that was edited since the count. Others may leave too, or no change could be confirmed while
// retries succeed. The digest then says nothing about the rest, so Select also leaves out those that have failed since the
// count: only a failure makes a message match anew.
func (b Bulk) Select(ctx context.Context, c Counted, f failures.Filter) (failures.Filter, int64, error) {
	f, err := b.withoutEdited(ctx, c, c.Narrow(f))
	if err != nil {
		return f, 0, err
	}
	now, err := Now(ctx, b.Pool)
	if err != nil {
		return f, 0, err
	}
	found, err := b.identify(ctx, f, now)
	n, digest := found.Messages, found.Digest
	hasDigests := n == c.Messages && digest != 0 && c.Digest != 0
	switch {
	case err != nil:
		return f, 0, err
	case n > c.Messages:
		return f, 0, fmt.Errorf("%w: %d instead of %d", ErrNotCounted, n, c.Messages)
	case hasDigests && digest != c.Digest:
		return f, 0, fmt.Errorf("%w: at least one has taken the place of another", ErrNotCounted)
	case hasDigests && c.Content != 0 && found.Content != c.Content:
		return f, 0, fmt.Errorf("%w: at least one has changed", ErrNotCounted)
	case hasDigests:
		f.LastFailedBefore = now // another one can begin to match before the change
		return f, n, nil
	case n == 0 || b.Verb == Restore:
		return f, n, nil
	}
	return b.withoutFailedSince(ctx, c, f)
}

// withoutFailedSince is Select for messages that no digest identifies.
func (b Bulk) withoutFailedSince(ctx context.Context, c Counted, f failures.Filter) (failures.Filter, int64, error) {
	f.LastFailedBefore = c.At
	n, err := b.total(ctx, f)
	if err == nil && n == 0 {
		err = fmt.Errorf("%w: all that match have failed since", ErrNotCounted)
	}
	return f, n, err
}

// withoutEdited leaves edits to the digest if the role cannot read the history. A discarded message cannot be edited.
func (b Bulk) withoutEdited(ctx context.Context, c Counted, f failures.Filter) (failures.Filter, error) {
	catalog, err := pgrole.ReadCatalog(ctx, b.Pool, b.Schema, "operator_actions")
	if err == nil && b.Verb != Restore && catalog.Can("select", "operator_actions") {
		f.UneditedSince = c.At
	}
	return f, err
}

// contentSQL selects what an operator's decision rests on, for the messages with the subscribers $1 and the IDs $2. $3 adds
// the error, without the parts that differ between attempts.
const contentSQL = `select jsonb_build_array(name, id, reason, encode(sha256(body), 'hex'), case when $3::bool then signature end)::text
from unnest($1::text[], $2::text[]) given (name, id), lateral (select reason, body, ` + signatureSQL + ` as signature
	from {schema}."failed_messages" where subscriber_id = name and message_id = id offset 0) m`

// maxDigested limits the messages that are listed for a digest.
const maxDigested = 1000

// identify returns the number and the digests of the messages that the change would affect with f.
func (b Bulk) identify(ctx context.Context, f failures.Filter, now time.Time) (c Counted, err error) {
	c.Messages, err = b.total(ctx, f)
	if err != nil || c.Messages == 0 || c.Messages > maxDigested || b.Verb == Restore {
		return c, err
	}
	if b.Verb == Retry {
		f = asRetried(f)
	}
	page, err := b.Store.List(ctx, f, failures.ListOptions{Limit: maxDigested})
	if err != nil || page.Next != "" {
		return c, err
	}
	var messages []failures.Match
	for _, m := range page.Messages {
		if b.Verb != Retry || !needsNoRetry(m, now) {
			messages = append(messages, failures.Match{Subscriber: m.Subscriber, ID: m.ID})
			c.Digest ^= hashOf(fmt.Sprintf("%q %q", m.Subscriber, m.ID)) // a retry can change the order of the list
		}
	}
	subscribers, ids := columnsOf(messages)
	contents, err := queryFailed(ctx, b.Pool, b.Schema, pgx.RowTo[string], contentSQL, subscribers, ids, b.Verb == Discard)
	for _, content := range contents {
		c.Content ^= hashOf(content)
	}
	return c, err
}

func hashOf(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// needsNoRetry reports whether [failures.Store.RetryAll] skips m.
func needsNoRetry(m failures.Summary, now time.Time) bool {
	isDue := !m.NextAttempt.IsZero() && !m.NextAttempt.After(now)
	return isDue || m.Reason == consumer.ReasonBehind
}

func (b Bulk) total(ctx context.Context, f failures.Filter) (int64, error) {
	switch b.Verb {
	case Retry:
		dryRun, err := b.Store.RetryAll(ctx, f, failures.RetryOptions{DryRun: true})
		return dryRun.Messages, err
	case Restore:
		return Total(b.Store.CountDiscarded(ctx, f))
	}
	return Total(b.Store.Count(ctx, f))
}

// CopyRisk is why a bulk change needs a [Counted] if [Bulk.IncludesCopies].
const CopyRisk = "the change includes messages that may be copies, of which an operator must check each"

// IncludesCopies reports whether f selects a message that may or may not be a copy of another. If that message is
// unchecked, a retry can double its effect, and a discard can lose it.
func (b Bulk) IncludesCopies(ctx context.Context, f failures.Filter) (bool, error) {
	if b.Verb == Restore {
		return false, nil
	}
	if b.Verb == Retry {
		f = asRetried(f)
	}
	reasons := []consumer.Reason{consumer.ReasonMismatch, consumer.ReasonLate, consumer.ReasonUnidentified}
	if f.Reasons != nil {
		reasons = slices.DeleteFunc(reasons, func(r consumer.Reason) bool { return !slices.Contains(f.Reasons, r) })
	}
	if len(reasons) == 0 {
		return false, nil
	}
	f.Reasons = reasons
	n, err := b.total(ctx, f)
	return n > 0, err
}
