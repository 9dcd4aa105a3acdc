// Package checkpointtable stores the checkpoints of consumer.Config.Rewind in the table checkpoints.
// Package checkpoint has the policy.
package checkpointtable

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// StaleSQL computes checkpoint.Row.Stale for the row c, given the name of the table as $1.
const StaleSQL = `coalesce(c.server <> (select ` + ServerSQL + `), false)`

// wasRunningSQL reports whether this server was already running when the row c was last written.
const wasRunningSQL = `greatest(c.saved_at, c.compared_at) > pg_catalog.pg_postmaster_start_time()`

// movedSQL computes checkpoint.Record.Moved for the row c, given the name of the table as $1, except
// after point-in-time recovery. A server that was running when another one wrote the row was its standby.
// A restored disk snapshot looks like a restart, so an operator declares it in restored_at.
// The functions that report the WAL timeline would be more direct, but some managed services reject them.
const movedSQL = `coalesce(` + StaleSQL + ` and (
	pg_catalog.split_part(c.server, ' ', 2) <> (select pg_catalog.pg_relation_filepath(pg_catalog.to_regclass($1::text)))
	or not c.synchronous and ` + wasRunningSQL + `
	or c.restored_at > pg_catalog.pg_postmaster_start_time()), false)`

// ReadGrants is what [Read] needs.
var ReadGrants = pgtx.Grants{"checkpoints": "select, select (server)"}

// Name returns the quoted name of the table.
func Name(schema string) string { return pgx.Identifier{schema, "checkpoints"}.Sanitize() }

// Read returns all rows, and for how long the server has been running.
func Read(ctx context.Context, db pgtx.Querier, schema string) (all []checkpoint.Row, uptime time.Duration, err error) {
	rows, err := db.Query(ctx, `select subscriber_id, topic, partition, next_offset, rewind_state, coalesce(rewind_from, -1),
	gap_start is not null, restored_at, `+StaleSQL+`, `+movedSQL+`,
	pg_catalog.clock_timestamp() - coalesce(greatest(saved_at, compared_at), pg_catalog.now()),
	case when server is null or `+StaleSQL+` then '0' else pg_catalog.clock_timestamp() - compared_at end,
	pg_catalog.clock_timestamp() - pg_catalog.pg_postmaster_start_time()
from `+Name(schema)+` c`, pgx.QueryExecModeExec, Name(schema))
	if err != nil {
		return nil, 0, err
	}
	all, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (r checkpoint.Row, err error) {
		err = row.Scan(&r.Subscriber, &r.Partition.Topic, &r.Partition.Number, &r.Offset, &r.State, &r.RewindFrom,
			&r.HasGap, (*zeronull.Timestamptz)(&r.RestoredAt), &r.Stale, &r.Moved, &r.Age, &r.ComparedFor, &uptime)
		return r, err
	})
	return all, uptime, err
}
