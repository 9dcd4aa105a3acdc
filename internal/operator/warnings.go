package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/outbox"
)

// Total adds up the result of failures.Store.Count or CountDiscarded.
func Total(counts []failures.Count, err error) (int64, error) {
	var n int64
	for _, c := range counts {
		n += c.Messages
	}
	return n, err
}

// StepsRisk is why a change needs a confirmation after a [StepsWarning].
const StepsRisk = "an edit can book an amount that was not charged, and a discard can leave a charge unbooked, or a reservation in place"

// StepsWarning returns the warning that an operator must confirm before the messages of f are discarded or edited, or "".
func StepsWarning(ctx context.Context, store *failures.Store, f failures.Filter) string {
	const consequence = " completed or unfinished steps, such as a charge or a reservation. Discarding or editing a message does not undo them."
	f.StepsInEffect = true
	switch n, err := Total(store.Count(ctx, f)); {
	case err != nil:
		return "Warning: completed steps could not be checked. The role needs select on the table steps."
	case n == 0:
		return ""
	case len(f.Messages) == 1:
		record, _ := store.Lookup(ctx, f.Messages[0].Subscriber, f.Messages[0].ID) // after an error, the general warning applies
		return cmp.Or(preparedWarning(record), "Warning: this message has"+consequence)
	case n == 1:
		return "Warning: 1 of these messages has" + consequence
	default:
		return fmt.Sprintf("Warning: %d of these messages have%s", n, consequence)
	}
}

// Only returns the filter that selects m.
func Only(m *failures.Message) failures.Filter {
	return failures.Filter{Messages: []failures.Match{{Subscriber: m.Subscriber, ID: m.ID}}}
}

// PeriodWarning returns a warning if the times of f exclude every message, so that a mistake does not look
// like the absence of failures. Otherwise it returns "".
func PeriodWarning(f failures.Filter, now time.Time) string {
	switch {
	case f.FailedSince.After(now):
		return fmt.Sprintf("No message can match: since (%s) is in the future. Check the time zone.", Time(f.FailedSince))
	case !f.FailedBefore.IsZero() && !f.FailedSince.Before(f.FailedBefore):
		return fmt.Sprintf("No message can match: since (%s) is not before %s. Swap since and before.", Time(f.FailedSince), Time(f.FailedBefore))
	}
	return ""
}

// SubscriberWarning returns a warning if the tables know no subscriber with this name, so that a
// typing error does not look like the absence of failures. It returns "" if it cannot read them.
func SubscriberWarning(ctx context.Context, pool *pgxpool.Pool, schema, name string) string {
	if name == "" || name == outbox.Subscriber {
		return ""
	}
	var known []string
	err := pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) (err error) {
		known, err = layout.Subscribers(ctx, tx, schema)
		return err
	})
	if err != nil || slices.Contains(known, name) {
		return ""
	}
	if s, err := status.Read(ctx, pool, schema); err != nil || s.Find(name) != nil { // a destination or a new consumer has no records
		return ""
	}
	return fmt.Sprintf("Unknown subscriber %.100q. The known subscribers include %q.", name, known[:min(len(known), 30)])
}
