package status

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// arrivalRows is how many of its newest rows the shards of a queue share. It must cover several bursts,
// or the pause after the latest one looks like the rate of arrivals. Each row can cost a page, so all queues
// of a table together read at most totalArrivalRows.
const (
	arrivalRows      = 8000
	totalArrivalRows = 2 * arrivalRows
)

// arrivalsSQL returns the recent arrivals per second of each queue, and the range of its sequence values. It
// reads each shard from its newest row to the first that is not recent, and extrapolates if that takes more
// than $3 rows. Rows that have already left are not counted, just as heartbeat.Outflow does not count them.
//
// %[1]s is the table, %[2]s its time column, %[3]s the condition for a queue and a shard, and %[4]d
// the number of shards. $1 has the names of the queues, and $2 their periods in seconds.
const arrivalsSQL = `select name, sum(rate), max(last) - min(first) + 1
from unnest($1::text[], $2::float8[]) queues (name, period), generate_series(0, %[4]d - 1) shards (number), lateral (
	select case when age >= period then (n - 1) / period when n = $3::int8 then n / greatest(age, 1) else n / period end as rate,
		last, (select seq from {schema}.%[1]s where %[3]s order by seq limit 1) as first
	from (select date_part('epoch', now() - %[2]s) as age, row_number() over w as n, first_value(seq) over w as last, lead(seq) over w as older
		from {schema}.%[1]s where %[3]s window w as (order by seq desc rows unbounded preceding) order by seq desc limit $3::int8) newest
	where age >= period or n = $3::int8 or older is null limit 1) rates
group by name`

func (r *reader) eventArrivals(ctx context.Context) {
	queues := map[string]*Queue{}
	for _, sub := range r.status.Destinations {
		destination, _ := Destination(sub.Name)
		queues[destination] = &sub.Waiting
	}
	sql := fmt.Sprintf(arrivalsSQL, "outbox", "created_at", "shard = number::int2 and destination = name", outboxrow.Shards)
	r.arrivals(ctx, sql, outboxrow.Shards, queues)
}

func (r *reader) webhookArrivals(ctx context.Context) {
	queues := map[string]*Queue{}
	for i, w := range r.status.Webhooks {
		queues[w.Source] = &r.status.Webhooks[i].Queue
	}
	r.arrivals(ctx, fmt.Sprintf(arrivalsSQL, "webhook_deliveries", "received_at", "source = name", 1), 1, queues)
}

// arrivalPeriod is the second half of a backlog's life, as in heartbeat.Tracker.
func arrivalPeriod(age time.Duration) time.Duration { return min(age/2, heartbeat.TrendWindow) }

// arrivals completes those of queues that are a backlog.
func (r *reader) arrivals(ctx context.Context, sql string, shards int, queues map[string]*Queue) {
	var names []string
	var periods []float64
	for name, q := range queues {
		if age := r.status.At.Sub(q.Oldest); q.N > 0 && age >= heartbeat.MinWait {
			names = append(names, name)
			periods = append(periods, arrivalPeriod(age).Seconds())
		}
	}
	if len(names) == 0 {
		return
	}
	const minRowsPerShard = 10
	rowsPerShard := min(arrivalRows/shards, share(totalArrivalRows, len(names)*shards, minRowsPerShard))
	var name string
	var rate float64
	var span int64
	r.each(ctx, sql, []any{names, periods, rowsPerShard}, []any{&name, &rate, &span}, func() {
		q := queues[name]
		q.arrivals = rate
		if q.AtLeast {
			q.estimate = span
		}
	})
}
