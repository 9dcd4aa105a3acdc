package status

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/heartbeat"
	"github.com/ackafter/ackafter/internal/postgres/outboxrow"
)

// arrivalBudget is how many of its newest rows the shards of a queue share. It must cover several bursts,
// or the pause after the latest one looks like the rate of arrivals.
const arrivalBudget = 8000

// arrivalsSQL returns the recent arrivals per second of a queue, and the range of its sequence values. It
// reads the newest $3 rows of each shard, and extrapolates if all of them are recent. Rows that have already
// left are not counted, just as heartbeat.Outflow does not count them.
//
// %[1]s is the table, %[2]s its time column, %[3]s the condition for the queue $1 and a shard, and %[4]d
// the number of shards. $2 is the period in seconds.
const arrivalsSQL = `select sum(rate), coalesce(max(last) - min(first) + 1, 0)
from generate_series(0, %[4]d - 1) shards (number), lateral (
	select case when count(*) filter (where age < $2::float8) = $3::int8 then $3::int8 / greatest(max(age), 1)
			else count(*) filter (where age < $2::float8) / $2::float8 end as rate,
		max(seq) as last,
		(select seq from {schema}.%[1]s where %[3]s order by seq limit 1) as first
	from (select seq, date_part('epoch', now() - %[2]s) as age from {schema}.%[1]s where %[3]s order by seq desc limit $3::int8) newest) rates`

func (r *reader) eventArrivals(ctx context.Context, destination string, q *Queue) {
	sql := fmt.Sprintf(arrivalsSQL, "outbox", "created_at", "shard = number::int2 and destination = $1::text", outboxrow.Shards)
	r.arrivals(ctx, sql, destination, arrivalBudget/outboxrow.Shards, q)
}

func (r *reader) webhookArrivals(ctx context.Context, source string, q *Queue) {
	r.arrivals(ctx, fmt.Sprintf(arrivalsSQL, "webhook_deliveries", "received_at", "source = $1::text", 1), source, arrivalBudget, q)
}

// arrivalPeriod is the second half of a backlog's life, as in heartbeat.Tracker.
func arrivalPeriod(age time.Duration) time.Duration { return min(age/2, heartbeat.TrendWindow) }

// arrivals completes q if it is a backlog.
func (r *reader) arrivals(ctx context.Context, sql, name string, rowsPerShard int, q *Queue) {
	age := r.status.At.Sub(q.Oldest)
	if q.N == 0 || age < heartbeat.MinWait {
		return
	}
	var span int64
	r.each(ctx, sql, []any{name, arrivalPeriod(age).Seconds(), rowsPerShard}, []any{&q.arrivals, &span}, nil)
	if q.AtLeast {
		q.estimate = span
	}
}
