package status

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// Activity is the recent work of one subscriber or of all.
type Activity struct {
	Intervals []Interval
}

// Interval is one interval of a chart.
type Interval struct {
	Start time.Time
	// Seconds is its length, or the part of it that has passed.
	Seconds float64
	// Handled and Failed count messages.
	Handled, Failed int64
	// Lag is an average, and DelaySeconds a maximum.
	Lag, DelaySeconds float64
}

// activitySQL takes the subscriber, the width of an interval, their number, and the subscribers to omit. Workers store their
// activity every ten seconds, so the current interval covers only the whole tens of seconds before now.
const activitySQL = `with bounds as (select floor((date_part('epoch', now()) - 2) / 10) * 10 as until),
intervals as (select i * $2::float8 as start, least($2, until - i * $2) as seconds
	from bounds, generate_series(ceil(until / $2)::int8 - $3::int8, ceil(until / $2)::int8 - 1) i)
select to_timestamp(start), seconds, coalesce(handled, 0), coalesce(failed, 0),
	coalesce(partition_lag, 0) / seconds + coalesce(queue_lag, 0) / ceil(seconds / 60), coalesce(delay, 0)
from intervals left join (select floor(date_part('epoch', minute) / $2) * $2 as start, sum(handled)::int8 as handled,
		sum(failed)::int8 as failed, sum(partition_lag_seconds) as partition_lag, sum(queue_lag)::float8 as queue_lag, max(delay_seconds) as delay
	from {schema}."worker_activity" where minute >= (select to_timestamp(min(start)) from intervals) and $1::text in ('', subscriber_id)
		and subscriber_id <> all ($4::text[]) group by 1) sums using (start)
order by start`

// ReadActivity returns the last n intervals of a subscriber, or of all if subscriber is empty. That total omits the
// destinations if there is a consumer, because an event that is published and then consumed would count twice. width
// must be whole minutes. The result is nil if the role may not read the table.
func (s *Status) ReadActivity(ctx context.Context, pool *pgxpool.Pool, schema, subscriber string, width time.Duration, n int) (a *Activity, err error) {
	const table = "worker_activity"
	omitted := []string{}
	if subscriber == "" && len(s.Subscribers) > 0 {
		for _, destination := range s.Destinations {
			omitted = append(omitted, destination.Name)
		}
	}
	err = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		catalog, err := pgrole.ReadCatalog(ctx, tx, schema, table)
		if err != nil || !catalog.Can("select", table) {
			return err
		}
		a = &Activity{}
		sql := pgtext.InSchema(schema, activitySQL)
		rows, _ := tx.Query(ctx, sql, pgx.QueryExecModeDescribeExec, subscriber, width.Seconds(), n, omitted)
		a.Intervals, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Interval])
		return err
	})
	return a, err
}
