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

// String returns the form for a URL or a flag. It ends with the digest, if there is one.
func (c Counted) String() string {
	text := fmt.Sprintf(countedFormat, c.Messages, c.Sequence, c.At.UnixMicro())
	if c.Digest != 0 {
		text += "-" + strconv.FormatUint(c.Digest, 16)
	}
	return text
}

// ParseCounted parses the result of [Counted.String].
func ParseCounted(text string) (Counted, error) {
	var c Counted
	var at int64
	bounds, digest, _ := strings.Cut(text, "-")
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
	c.Messages, c.Digest, err = b.identify(ctx, c.Narrow(f), c.At)
	return c, err
}

// Select returns f for only the messages of c, and their number. The error wraps [ErrNotCounted] if others have joined
// or replaced them, as when a message now has the error that f names.
//
// Messages may leave, or no change could be confirmed while retries succeed. The digest then says nothing about the
// rest, so Select also leaves out those that have failed since the count: only a failure makes a message match anew.
func (b Bulk) Select(ctx context.Context, c Counted, f failures.Filter) (failures.Filter, int64, error) {
	f = c.Narrow(f)
	now, err := Now(ctx, b.Pool)
	if err != nil {
		return f, 0, err
	}
	n, digest, err := b.identify(ctx, f, now)
	hasDigests := n == c.Messages && digest != 0 && c.Digest != 0
	switch {
	case err != nil:
		return f, 0, err
	case n > c.Messages:
		return f, 0, fmt.Errorf("%w: %d instead of %d", ErrNotCounted, n, c.Messages)
	case hasDigests && digest != c.Digest:
		return f, 0, fmt.Errorf("%w: at least one has taken the place of another", ErrNotCounted)
	case hasDigests:
		f.LastFailedBefore = now // another one can begin to match before the change
		return f, n, nil
	case n == 0 || b.Verb == Restore:
		return f, n, nil
	}
	f.LastFailedBefore = c.At
	n, err = b.total(ctx, f)
	if err == nil && n == 0 {
		err = fmt.Errorf("%w: all that match have failed since", ErrNotCounted)
	}
	return f, n, err
}

// maxDigested limits the messages that are listed for a digest.
const maxDigested = 1000

// identify returns the number of messages that the change would affect with f, and their Counted.Digest.
func (b Bulk) identify(ctx context.Context, f failures.Filter, now time.Time) (n int64, digest uint64, err error) {
	n, err = b.total(ctx, f)
	if err != nil || n == 0 || n > maxDigested || b.Verb == Restore {
		return n, 0, err
	}
	if b.Verb == Retry {
		f = asRetried(f)
	}
	page, err := b.Store.List(ctx, f, failures.ListOptions{Limit: maxDigested})
	if err != nil || page.Next != "" {
		return n, 0, err
	}
	for _, m := range page.Messages {
		if b.Verb == Retry && needsNoRetry(m, now) {
			continue
		}
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", m.Subscriber, m.ID))
		digest ^= binary.BigEndian.Uint64(sum[:]) // a retry can change the order of the list
	}
	return n, digest, nil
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
