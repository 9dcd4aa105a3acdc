package operator

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// Bucket counts the failed messages that were set aside in one interval.
type Bucket struct {
	Start, End        time.Time
	Messages, ForGood int64
}

const histogramSQL = `with bounds as (select floor(date_part('epoch', now()) / $3::float8)::int8 - $4::int8 + 1 as first)
select to_timestamp(i * $3), to_timestamp((i + 1) * $3), coalesce(messages, 0), coalesce(for_good, 0)
from bounds, generate_series(first, first + $4 - 1) i left join (
	select floor(date_part('epoch', failed_at) / $3)::int8 as i, count(*) as messages,
		count(*) filter (where ` + failedrow.ForGood + `) as for_good
	from ` + newestSQL + ` where failed_at >= (select to_timestamp(first * $3) from bounds) group by 1) counts using (i)
order by i`

// Histogram returns n buckets of the given width. The last one contains the current time. It counts
// the newest SampleSize messages of subscriber, or of all if that is empty.
func Histogram(ctx context.Context, pool *pgxpool.Pool, schema, subscriber string, width time.Duration, n int) ([]Bucket, error) {
	return queryFailed(ctx, pool, schema, pgx.RowToStructByPos[Bucket], histogramSQL, subscriber, SampleSize, width.Seconds(), n)
}
