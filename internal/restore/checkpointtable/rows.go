// Package checkpointtable stores the checkpoints of rewinds in the table checkpoints.
// Package checkpoint has the policy, and explains the terms.
//
// A Kafka worker writes its rows through a [Store], and operators change them with a [Transition]. Any process
// that runs scheduled events or delayed retries first asks a [Gate]. Each row names the server on which it was
// last compared with Kafka ([ServerSQL]), from which rows.go concludes whether the database is a copy.
package checkpointtable

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
)

// StaleSQL computes checkpoint.Row.Stale for the row c, given the name of the table as $1.
const StaleSQL = `coalesce(c.server <> (select ` + ServerSQL + `), false)`

// DeclaredServer is the value of the column server after an operator has declared a restore. It names no
// file of this database, so workers of every release conclude that the database is a copy. It is stored data.
const DeclaredServer = "restored"

// These describe the row c, given the name of the table as $1. Together they decide whether a stale row is in a
// copy of the database, or in the same one after a restart or VACUUM FULL. The column server has the two parts of
// [ServerSQL]: the start time of the server, and the path of the table's file.
const (
	declaredSQL = `coalesce(c.server = '` + DeclaredServer + `', false)`

	// restartedSQL reports whether c was last compared on a server with another start time.
	restartedSQL = `pg_catalog.split_part(c.server, ' ', 1) <> pg_catalog.split_part((select ` + ServerSQL + `), ' ', 1)`

	// wasRunningSQL reports whether this server was already running when c was last written.
	wasRunningSQL = `greatest(c.saved_at, c.compared_at) > pg_catalog.pg_postmaster_start_time()`

	// startedSinceSQL reports whether this server has started after that. A [recoveryProbe] tells why.
	startedSinceSQL = `coalesce(` + restartedSQL + ` and not ` + wasRunningSQL + `, false)`

	// otherFileSQL reports whether the table had another file when c was last compared.
	otherFileSQL = `pg_catalog.split_part(c.server, ' ', 2) <> (select pg_catalog.pg_relation_filepath(pg_catalog.to_regclass($1::text)))`

	// rewrittenSQL reports whether that file belonged to this table, as before VACUUM FULL, and c is older than
	// the new file, unlike after TRUNCATE and COPY. A file's path ends with the database's OID and a number.
	// The first number is the table's OID. Later ones are greater, but so may be those of another cluster.
	rewrittenSQL = `exists (select from pg_catalog.pg_class t, pg_catalog.pg_database d,
		pg_catalog.regexp_match(c.server, '/([0-9]+)/([0-9]+)$') old (path)
	where t.oid = pg_catalog.to_regclass($1::text) and d.datname = pg_catalog.current_database()
		and old.path[1] = d.oid::text
		and (old.path[2]::int8 = t.oid::int8 or old.path[2]::int8 > t.oid::int8 and not ` + restartedSQL + `)
		and pg_catalog.age(c.xmin) > pg_catalog.age(t.xmin))`

	// promotedSQL reports whether this server was an asynchronous standby of the one that wrote c.
	promotedSQL = restartedSQL + ` and not c.synchronous and ` + wasRunningSQL

	// declaredByHandSQL reports whether restored_at was set in SQL, without a change of the column server. A time
	// before a worker's last write belongs to an earlier restore, which a long-running standby has seen too.
	declaredByHandSQL = restartedSQL + ` and c.restored_at > pg_catalog.pg_postmaster_start_time()
	and c.restored_at > greatest(c.saved_at, c.compared_at)`

	// releasedSQL computes checkpoint.Record.Released. [Release] has erased the server, so the evidence is a
	// restore that is later than the last write of any worker.
	releasedSQL = `coalesce(c.server is null and c.restored_at > greatest(c.saved_at, c.compared_at), false)`

	// movedSQL computes checkpoint.Record.Moved, except after point-in-time recovery or a release.
	// The functions that report the WAL timeline would be more direct, but some managed services reject them.
	movedSQL = `coalesce(` + StaleSQL + ` and (` + otherFileSQL + ` and not ` + rewrittenSQL + `
	or ` + promotedSQL + `
	or ` + declaredByHandSQL + `), false)`
)

// ReadGrants is what [Read] needs.
var ReadGrants = pgrole.Grants{"checkpoints": "select"}

// Name returns the quoted name of the table.
func Name(schema string) string { return pgtext.Table(schema, "checkpoints") }

// Read returns all rows. conn may be in a transaction.
func Read(ctx context.Context, conn *pgx.Conn, schema string) ([]checkpoint.Row, error) {
	all, _, err := read(ctx, conn, schema, new(recoveryProbe))
	return all, err
}

// sinceSQL returns the expression for the time.Duration since a time.
func sinceSQL(at string) string {
	return pgtext.NanosecondsSQL("(pg_catalog.clock_timestamp() - " + at + ")")
}

// read also returns for how long the server has been running. It selects times as numbers, because their text would
// depend on DateStyle and IntervalStyle.
func read(ctx context.Context, conn *pgx.Conn, schema string, probe *recoveryProbe) (all []checkpoint.Row, uptime time.Duration, err error) {
	rows, _ := conn.Query(ctx, `select subscriber_id, topic, partition, next_offset,
	rewind_state, coalesce(rewind_from, -1), coalesce(rewind_note, ''), `+HasGapSQL+`, recovery_open is true,
	(extract(epoch from restored_at) * 1000000)::bigint,
	`+StaleSQL+`, `+movedSQL+`, `+declaredSQL+`, `+startedSinceSQL+`,
	`+sinceSQL("coalesce(greatest(saved_at, compared_at), pg_catalog.now())")+`,
	case when server is null or `+StaleSQL+` then 0 else `+sinceSQL("compared_at")+` end,
	`+sinceSQL("pg_catalog.pg_postmaster_start_time()")+`
from `+Name(schema)+` c`, pgx.QueryExecModeExec, Name(schema))
	var r checkpoint.Row
	var rewind checkpoint.Columns
	var restoredAt *int64 // in Unix microseconds
	var startedSince bool
	var undecided []int // the rows that have moved if the server has recovered a copy
	columns := []any{
		&r.Subscriber, &r.Partition.Topic, &r.Partition.Number, &r.Offset,
		&rewind.State, &rewind.From, &rewind.Note, &r.HasGap, &r.RecoveryOpen, &restoredAt,
		&r.Stale, &r.Moved, &r.Declared, &startedSince,
		&r.Age, &r.ComparedFor, &uptime,
	}
	_, err = pgx.ForEachRow(rows, columns, func() error {
		r.Rewind = rewind.Decode()
		r.RestoredAt = time.Time{}
		if restoredAt != nil {
			r.RestoredAt = time.UnixMicro(*restoredAt)
		}
		mayHaveMoved := startedSince && !r.Moved
		if mayHaveMoved && !r.Abandoned() {
			undecided = append(undecided, len(all))
		}
		all = append(all, r)
		return nil
	})
	if err != nil || undecided == nil {
		return all, uptime, err
	}
	recovered, err := probe.recoveredCopy(ctx, conn)
	for _, i := range undecided {
		all[i].Moved = recovered
	}
	return all, uptime, err
}
