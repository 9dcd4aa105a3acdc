package horizon

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

// The kinds of rows in the table retention that concern deduplication records. They are stored.
const (
	// Processed has the period of the whole schema, the state of the cleaners, and the cutoff that applies
	// to every subscriber.
	Processed = "processed"

	// Confirmed repeats the period of Processed once a cleaner of the whole schema has run. Without it,
	// Processed may hold one app's period, which the owners of the other records did not choose.
	Confirmed = "confirmed"

	// SubscriberPrefix, followed by a subscriber's name, has the period that its owner chose, and its cutoff.
	SubscriberPrefix = "subscriber:"
)

// CutoffRowsSQL selects the rows of the table retention whose deleted_before applies to the subscriber $1.
const CutoffRowsSQL = `kind in ('` + Processed + `', '` + SubscriberPrefix + `' || $1::text)`

const (
	// Forever is the shortest retention period that disables deletion.
	Forever = 100 * 365 * 24 * time.Hour

	// Unset is the period of Processed while only subscribers have periods. The column cannot be null.
	Unset = 2 * Forever
)

// Periods maps each kind in the table retention to its period.
type Periods map[string]time.Duration

// ReadPeriods returns the recorded periods, except one that is [Unset].
func ReadPeriods(ctx context.Context, db pgrole.Querier, schema string) (Periods, error) {
	rows, err := db.Query(ctx, `select kind, `+Nanoseconds("keep")+` from `+pgtext.Table(schema, "retention"), pgx.QueryExecModeExec)
	if err != nil {
		return nil, err
	}
	p := Periods{}
	var kind string
	var keep time.Duration
	_, err = pgx.ForEachRow(rows, []any{&kind, (*int64)(&keep)}, func() error {
		if kind != Processed || keep != Unset {
			p[kind] = keep
		}
		return nil
	})
	return p, err
}

// Default returns the period that every cleaner applies to a subscriber without a longer one, or zero.
func (p Periods) Default() time.Duration {
	if p[Confirmed] == 0 {
		return 0
	}
	return max(p[Confirmed], p[Processed])
}

// Of returns the shortest period after which a cleaner may delete the records of subscriber, or zero if
// none may.
func (p Periods) Of(subscriber string) time.Duration {
	if own := p[SubscriberPrefix+subscriber]; own > 0 {
		return max(own, p.Default())
	}
	return max(p[Confirmed], p[Processed])
}

// Covers reports whether the cleaners are known to delete the records of subscriber.
func (p Periods) Covers(subscriber string) bool {
	return p[SubscriberPrefix+subscriber] > 0 || p.Default() > 0 || (p[Processed] > 0 && len(p.ofSubscribers()) == 0)
}

// InForce returns the periods of all records that are covered, shortest first.
func (p Periods) InForce() []time.Duration {
	all := p.ofSubscribers()
	if p.Covers("") {
		all = append(all, p.Of(""))
	}
	slices.Sort(all)
	return all
}

func (p Periods) ofSubscribers() (all []time.Duration) {
	for kind := range p {
		if subscriber, ok := strings.CutPrefix(kind, SubscriberPrefix); ok {
			all = append(all, p.Of(subscriber))
		}
	}
	return all
}
