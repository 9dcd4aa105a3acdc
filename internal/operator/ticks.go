package operator

import (
	"context"
	"regexp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/app/periodic"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

const (
	skippedTick   = "The job skipped this tick as older than CatchUp. Use `ackafter jobs run NAME` or `ackafter jobs dismiss NAME`."
	dismissedTick = "An operator has dismissed this tick, so it will not run. The history has the reason."
	queuedTick    = "An operator has queued this tick. It has not finished yet, or its deduplication record has expired."
	unlistedTick  = "A tick is not found before it is due, during a pause, or if it was skipped without being listed: see `ackafter jobs`. "
)

// tickID matches a job's name and the time of a tick.
var tickID = regexp.MustCompile(`^(.+)-(\d{4}-\d\d-\d\dT[\d:.]+Z)$`)

// tickSQL returns no row unless the job exists, because the IDs of other messages can end with a time too.
const tickSQL = `select ($4::text::timestamptz = any (skipped)) is true,
	exists (select from {schema}.operator_actions where subscriber_id = job.subscriber_id and message_id = $2::text and action = $5::text)
from {schema}.periodic_jobs job
where name = $3::text and $1::text in ('', subscriber_id)
order by 1 desc, 2 desc`

// WhyUnknown explains why no message has this ID. subscriber may be empty. The result is [Unknown] unless the ID is
// that of a periodic job's tick, and the role can read the jobs.
func WhyUnknown(ctx context.Context, pool *pgxpool.Pool, schema, subscriber, id string) string {
	match := tickID.FindStringSubmatch(id)
	if match == nil {
		return Unknown
	}
	job, at := match[1], match[2]
	var skipped, dismissed bool
	sql := pgtext.InSchema(schema, tickSQL)
	err := pool.QueryRow(ctx, sql, pgx.QueryExecModeExec, subscriber, id, job, at, string(periodic.Dismiss)).Scan(&skipped, &dismissed)
	switch {
	case err != nil:
		return Unknown
	case skipped:
		return skippedTick
	case dismissed:
		return dismissedTick
	}
	return unlistedTick + Unknown
}

// TickDecision explains a record that has only the history of a skipped tick. For any other record, it returns "".
func TickDecision(r failures.Record) string {
	if r.State != failures.StateUnknown || len(r.Actions) == 0 {
		return ""
	}
	switch periodic.Action(r.Actions[0].Kind) {
	case periodic.Dismiss:
		return dismissedTick
	case periodic.Run:
		return queuedTick
	}
	return ""
}
