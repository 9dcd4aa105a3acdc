package workertable

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// IgnoresMarks names a running worker of subscriber whose report lacks heartbeat.Sample.ReadsMarks, or returns "".
func IgnoresMarks(ctx context.Context, db pgtx.Querier, schema, subscriber string) (process string, err error) {
	rows, _ := db.Query(ctx, `select host, pid, report::text, date_part('epoch', now() - seen_at)
from `+pgtext.Table(schema, "workers")+`
where subscriber_id = $1::text and kind = $2::text and state <> $3::text and report->'reads_marks' is null order by seen_at desc limit 1`,
		pgx.QueryExecModeExec, subscriber, string(heartbeat.Runner), heartbeat.Stopped)
	var host, encoded string
	var pid int
	var age float64
	_, err = pgx.ForEachRow(rows, []any{&host, &pid, &encoded, &age}, func() error {
		var report heartbeat.Report
		_ = json.Unmarshal([]byte(encoded), &report) // an unreadable report has the default timeout
		if age < report.Timeout().Seconds() {
			process = fmt.Sprintf("%.100q with the process ID %d", host, pid)
		}
		return nil
	})
	return process, err
}
