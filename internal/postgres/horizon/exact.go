package horizon

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// firstRunGrants is what recordExact needs in addition to pgtx.HorizonGrants.
var firstRunGrants = pgtx.Grants{"horizons": "insert (first_run)"}

// Exact interprets the retention cutoff for a subscriber with consumer.Config.ExactHorizon. The zero
// value leaves the cutoff unchanged, which suits every other subscriber.
type Exact struct {
	firstRun time.Time     // zero if unknown
	margin   time.Duration // for a producer's clock that is ahead of the database's
}

func newExact(p consumer.Plan, firstRun time.Time) Exact {
	return Exact{firstRun: firstRun, margin: min(p.Horizon/10, time.Hour)}
}

// Cutoff returns the time up to which a message may have lost its record, given that records of any
// subscriber were deleted up to deletedBefore. The result is zero if this subscriber has lost none.
func (e Exact) Cutoff(deletedBefore time.Time) time.Time {
	if deletedBefore.IsZero() {
		return time.Time{}
	}
	cutoff := deletedBefore.Add(e.margin)
	if cutoff.Before(e.firstRun) {
		return time.Time{}
	}
	return cutoff
}

// recordExact replaces the subscriber's recorded horizon, and returns when it first ran. That time is
// known only if the subscriber had neither a row here nor a deduplication record when it started.
// Other workers replace the row without the time, which errs on the side of late messages.
func recordExact(ctx context.Context, tx pgx.Tx, schema string, p consumer.Plan) (time.Time, error) {
	horizons := pgx.Identifier{schema, "horizons"}.Sanitize()
	var firstRun pgtype.Timestamptz
	err := tx.QueryRow(ctx, `delete from `+horizons+` where subscriber_id = $1::text returning first_run`,
		pgx.QueryExecModeExec, p.Subscriber).Scan(&firstRun)
	if errors.Is(err, pgx.ErrNoRows) {
		records := pgx.Identifier{schema, "processed_messages"}.Sanitize()
		err = tx.QueryRow(ctx, `select case when (select min(message_id) from `+records+` where subscriber_id = $1::text) is null then now() end`,
			pgx.QueryExecModeExec, p.Subscriber).Scan(&firstRun)
	}
	if err != nil {
		return time.Time{}, err
	}
	_, err = tx.Exec(ctx, `insert into `+horizons+` (subscriber_id, horizon, first_run) values ($1::text, $2::interval, $3::timestamptz)`,
		pgx.QueryExecModeExec, p.Subscriber, p.Horizon, firstRun)
	return firstRun.Time, err
}
