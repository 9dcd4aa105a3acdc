package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
)

// ErrMoreThanCounted is wrapped if a bulk change would affect more messages than its confirmation has counted.
var ErrMoreThanCounted = errors.New("more messages match than were counted")

// Counted binds a bulk change to the messages that its confirmation has counted. It excludes those that were set aside or
// restored since. If a message matches only now, as with a new error, the greater count requires another confirmation.
type Counted struct {
	Messages int64
	At       time.Time // by the database's clock
	// Sequence is the value for failures.Filter.MaxSequence. It is zero for discarded messages, which At bounds.
	Sequence int64
}

// lastSequenceSQL uses the index failed_messages_newest.
const lastSequenceSQL = `select coalesce(max(sequence - 0), 0) from {schema}."failed_messages"`

// BeginCount returns the bounds of a count of failed or discarded messages. The caller then sets Messages.
func BeginCount(ctx context.Context, pool *pgxpool.Pool, schema string, discarded bool) (c Counted, err error) {
	c.At, err = Now(ctx, pool)
	if err != nil || discarded {
		return c, err
	}
	last, err := queryFailed(ctx, pool, schema, pgx.RowTo[int64], lastSequenceSQL)
	if err == nil {
		c.Sequence = last[0]
	}
	return c, err
}

// Narrow returns f without the messages that have appeared since the count.
func (c Counted) Narrow(f failures.Filter) failures.Filter {
	if f.FailedBefore.IsZero() || c.At.Before(f.FailedBefore) {
		f.FailedBefore = c.At
	}
	f.MaxSequence = c.Sequence
	return f
}

// Check returns an error if the result of Narrow selects n messages, and those are more than were counted.
func (c Counted) Check(n int64) error {
	if n > c.Messages {
		return fmt.Errorf("%w: %d instead of %d", ErrMoreThanCounted, n, c.Messages)
	}
	return nil
}

const countedFormat = "%d.%d.%d"

// String returns the form for a URL or a flag.
func (c Counted) String() string {
	return fmt.Sprintf(countedFormat, c.Messages, c.Sequence, c.At.UnixMicro())
}

// ParseCounted parses the result of [Counted.String].
func ParseCounted(text string) (Counted, error) {
	var c Counted
	var at int64
	_, err := fmt.Sscanf(text, countedFormat, &c.Messages, &c.Sequence, &at)
	c.At = time.UnixMicro(at)
	if err != nil || c.String() != text || min(c.Messages, c.Sequence) < 0 || at <= 0 {
		return Counted{}, fmt.Errorf("%.100q is not the value of a count: count the messages again", text)
	}
	return c, nil
}
