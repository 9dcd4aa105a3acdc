package checkpointtable

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
)

// Table is the table of one schema, for workers. It is safe for concurrent use.
type Table struct {
	pool   *pgxpool.Pool
	schema string
	probe  recoveryProbe
}

// New returns the table of a schema. It does not connect.
func New(pool *pgxpool.Pool, schema string) *Table {
	return &Table{pool: pool, schema: schema}
}

func (t *Table) history() string { return pgtext.Table(t.schema, "operator_actions") }

// Store has the methods of checkpoint.Store, except for Check. Its values are comparable.
type Store struct {
	*Table
	Subscriber string
}

// All statements that take partitions begin with the parameters (table, subscriber, groups, topics,
// topic IDs, numbers), which samePartitionSQL compares as the relation given.
const (
	partitionArraysSQL = `$3::text[], $4::text[], $5::text[], $6::int4[]`
	samePartitionSQL   = `(c.subscriber_id, c.group_id, c.topic, c.topic_id, c.partition) =
	($2::text, given.group_id, given.topic, given.topic_id, given.partition)`
)

func (s Store) arguments(partitions []checkpoint.Partition, more ...any) []any {
	var groups, topics, ids []string
	var numbers []int32
	for _, p := range partitions {
		groups = append(groups, p.Group)
		topics = append(topics, p.Topic)
		ids = append(ids, p.TopicID)
		numbers = append(numbers, int32(p.Number))
	}
	return append([]any{Name(s.schema), s.Subscriber, groups, topics, ids, numbers}, more...)
}

// Load implements checkpoint.Store.
func (s Store) Load(ctx context.Context, partitions []checkpoint.Partition) (string, map[checkpoint.Partition]checkpoint.Record, error) {
	decisions := "false, false, 0"
	if len(partitions) > 0 {
		decisions = declaredSQL + ", " + releasedSQL + ", " + copiedAtSQL(s.schema)
	}
	// The outer join returns the server even without a record. This statement runs every second, so it
	// detects a standby by itself, without the transaction of query.
	sql := `select pg_catalog.pg_is_in_recovery(), ` + ServerSQL + `, coalesce(given.n, 0), coalesce(series, 0), coalesce(next_offset, 0),
	extract(epoch from pg_catalog.now() - coalesce(saved_at, 'epoch'))::float8,
	coalesce(rewind_state, ''), coalesce(rewind_note, ''), coalesce(rewind_from, -1), ` + decisions + `
from (select) one left join (unnest(` + partitionArraysSQL + `) with ordinality given (group_id, topic, topic_id, partition, n)
	join ` + Name(s.schema) + ` c on ` + samePartitionSQL + `) on true`
	var server string
	records := map[checkpoint.Partition]checkpoint.Record{}
	err := pgtx.WithConn(ctx, s.pool, func(conn *pgxpool.Conn) error {
		var standby bool
		var n int
		var seconds float64
		var r checkpoint.Record
		var rewind checkpoint.Columns
		rows, _ := conn.Query(ctx, sql, s.arguments(partitions)...) // ForEachRow returns the error
		columns := []any{
			&standby, &server, &n, &r.Series, &r.Offset, &seconds, &rewind.State, &rewind.Note, &rewind.From,
			&r.Declared, &r.Released, &r.CopiedAt,
		}
		_, err := pgx.ForEachRow(rows, columns, func() error {
			if standby {
				return errStandby
			}
			r.Age = time.Duration(seconds * float64(time.Second))
			r.Rewind = rewind.Decode()
			if n > 0 {
				records[partitions[n-1]] = r
			}
			return nil
		})
		return err
	})
	return server, records, pgrole.WithRemedy(err, s.schema, pgrole.RewindGrants)
}

// copiedAtSQL computes checkpoint.Record.CopiedAt for the row c. It matters only before the first checkpoint.
func copiedAtSQL(schema string) string {
	return `coalesce(case when c.series = 0 then
	(select (extract(epoch from max(copied_at)) * 1000000)::int8 from ` + Name(schema) + ` where subscriber_id = '') end, 0)`
}

// errStandby has the code that makes pgtx.WithConn try another connection.
var errStandby = &pgconn.PgError{Severity: "ERROR", Code: pgerr.ReadOnlyTransaction, Message: "the server is a standby, whose checkpoints may lag"}

// Open implements checkpoint.Store.
func (s Store) Open(ctx context.Context, p checkpoint.Partition) (moved bool, err error) {
	sql := `insert into ` + Name(s.schema) + ` (subscriber_id, group_id, topic, topic_id, partition)
values ($1::text, $2::text, $3::text, $4::text, $5::int4) on conflict (subscriber_id, group_id, topic, topic_id, partition) do nothing`
	err = s.query(ctx, sql, []any{s.Subscriber, p.Group, p.Topic, p.TopicID, p.Number}, ignoreRows)
	if pgerr.Is(err, pgerr.InvalidColumnReference) { // pg_restore adds keys after all rows
		return false, fmt.Errorf("the table checkpoints has no primary key: wait for the restore to finish, or repeat one that has failed: %w", err)
	}
	if err != nil {
		return false, err
	}
	return s.moved(ctx, p)
}

// Opened implements checkpoint.Store.
func (s Store) Opened(ctx context.Context, p checkpoint.Partition) (opened bool, err error) {
	sql := `select exists (
	select from ` + Name(s.schema) + `
	where (subscriber_id, topic, partition) = ($1::text, $2::text, $3::int4))`
	err = s.query(ctx, sql, []any{s.Subscriber, p.Topic, p.Number}, scanInto(&opened))
	return opened, err
}

// HasRead implements checkpoint.Store.
func (s Store) HasRead(ctx context.Context, group, topic string) (read bool, err error) {
	sql := `select exists (
	select from ` + Name(s.schema) + `
	where (subscriber_id, group_id, topic) = ($1::text, $2::text, $3::text) and series <> 0)`
	err = s.query(ctx, sql, []any{s.Subscriber, group, topic}, scanInto(&read))
	return read, err
}

// Replaced implements checkpoint.Store. Brokers before Kafka 2.8 report an empty ID, which matches any other.
func (s Store) Replaced(ctx context.Context, p checkpoint.Partition) (replaced bool, err error) {
	sql := `select $4::text <> '' and exists (
	select from ` + Name(s.schema) + `
	where (subscriber_id, group_id, topic) = ($1::text, $2::text, $3::text)
		and topic_id not in ('', $4::text) and series <> 0)`
	err = s.query(ctx, sql, []any{s.Subscriber, p.Group, p.Topic, p.TopicID}, scanInto(&replaced))
	return replaced, err
}

// moved computes checkpoint.Record.Moved. It reads the partition's latest row, because a mirror of the
// topic in another region has another ID.
func (s Store) moved(ctx context.Context, p checkpoint.Partition) (moved bool, err error) {
	sql := `select ` + movedSQL + ` or ` + releasedSQL + `, ` + startedSinceSQL + `
from ` + Name(s.schema) + ` c
where (c.subscriber_id, c.topic, c.partition) = ($2::text, $3::text, $4::int4)
order by greatest(c.saved_at, c.compared_at) desc nulls last limit 1`
	var startedSince bool
	err = s.query(ctx, sql, []any{Name(s.schema), s.Subscriber, p.Topic, p.Number}, scanInto(&moved, &startedSince))
	if err != nil || moved || !startedSince {
		return moved, err
	}
	err = pgtx.WithConn(ctx, s.pool, func(conn *pgxpool.Conn) (err error) {
		moved, err = s.probe.recoveredCopy(ctx, conn.Conn())
		return err
	})
	return moved, err
}

// setRestoredSQL returns the assignment that dates the restore of the row c; see checkpoint.Store.SetRestored.
func setRestoredSQL(schema string) string {
	return `restored_at = greatest(c.restored_at, coalesce(
	(select min(o.compared_at) from ` + Name(schema) + ` o where o.server = (select ` + ServerSQL + `) and o.server <> c.server),
	pg_catalog.now()))`
}

// SetRestored implements checkpoint.Store.
func (s Store) SetRestored(ctx context.Context, p checkpoint.Partition) error {
	sql := `update ` + Name(s.schema) + ` c set ` + setRestoredSQL(s.schema) + `
from unnest(` + partitionArraysSQL + `) given (group_id, topic, topic_id, partition)
where ` + samePartitionSQL
	return s.query(ctx, sql, s.arguments([]checkpoint.Partition{p}), ignoreRows)
}

// SetCompared implements checkpoint.Store. It writes only if the server has changed.
func (s Store) SetCompared(ctx context.Context, server string, p checkpoint.Partition) error {
	sql := `update ` + Name(s.schema) + ` c
set server = $7::text, compared_at = pg_catalog.now(), synchronous = pg_catalog.current_setting('synchronous_standby_names') <> ''
from unnest(` + partitionArraysSQL + `) given (group_id, topic, topic_id, partition)
where ` + samePartitionSQL + `
	and c.server is distinct from $7::text and ` + ServerSQL + ` = $7::text`
	return s.query(ctx, sql, s.arguments([]checkpoint.Partition{p}, server), ignoreRows)
}

// AddGap implements checkpoint.Store. The gaps of a partition merge into one.
func (s Store) AddGap(ctx context.Context, p checkpoint.Partition, first, end int64, note string) error {
	sql := `with changed as (
	update ` + Name(s.schema) + ` c
	set gap_start = least(c.gap_start, $7::int8), gap_end = greatest(c.gap_end, $8::int8)
	from unnest(` + partitionArraysSQL + `) given (group_id, topic, topic_id, partition)
	where ` + samePartitionSQL + ` and $1::text is not null
		and c.gap_end is distinct from $8::int8
	returning true
)
insert into ` + s.history() + ` (actor, action, subscriber_id, message_id, note)
select 'worker', 'gap', $2::text, '', $9::text from changed`
	return s.query(ctx, sql, s.arguments([]checkpoint.Partition{p}, first, end, note), ignoreRows)
}

// Advance implements checkpoint.Store.
func (s Store) Advance(ctx context.Context, server string, updates []checkpoint.Update) error {
	var partitions []checkpoint.Partition
	var replaces, series, previous, offsets []int64
	var sawConfirmations []bool
	for _, u := range updates {
		partitions = append(partitions, u.Partition)
		replaces = append(replaces, u.Replaces)
		series = append(series, u.Series)
		previous = append(previous, u.Previous)
		offsets = append(offsets, u.Offset)
		sawConfirmations = append(sawConfirmations, u.SawConfirmation)
	}
	sql := `update ` + Name(s.schema) + ` c
set next_offset = case when c.series = given.series then greatest(c.next_offset, given.next_offset) else given.next_offset end,
	series = given.series, saved_at = pg_catalog.now(),
	` + advanceStateSQL + `
from unnest(` + partitionArraysSQL + `, $8::int8[], $9::int8[], $10::int8[], $11::int8[], $12::bool[])
	given (group_id, topic, topic_id, partition, replaces, series, previous, next_offset, saw_confirmation)
where ` + samePartitionSQL + `
	and c.series in (given.replaces, given.series) and c.next_offset >= given.previous
	and (c.` + notConfirmedSQL + ` or given.saw_confirmation)
	and ` + ServerSQL + ` = $7::text
returning true`
	return s.query(ctx, sql, s.arguments(partitions, server, replaces, series, previous, offsets, sawConfirmations), expectRows(len(updates)))
}

// SetRewind implements checkpoint.Store. It skips the other records that are locked, because several
// workers rewind at once and would deadlock.
func (s Store) SetRewind(ctx context.Context, server string, p checkpoint.Partition, previous, next checkpoint.Record) error {
	sql := `with changed as (
	update ` + Name(s.schema) + ` c
	set series = $11::int8, next_offset = $12::int8, rewind_state = $13::text, rewind_from = $14::int8, rewind_note = $15::text
	from unnest(` + partitionArraysSQL + `) given (group_id, topic, topic_id, partition)
	where ` + samePartitionSQL + `
		and (c.series, c.next_offset, c.rewind_state) = ($8::int8, $9::int8, $10::text) and ` + ServerSQL + ` = $7::text
	returning c.rewind_state
), recorded as (
	insert into ` + s.history() + ` (actor, action, subscriber_id, message_id, note)
	select 'worker', 'rewind', $2::text, '', $15::text from changed where ` + startedSQL + `
), restored_too as (
	update ` + Name(s.schema) + ` set rewind_from = next_offset,
		rewind_note = case when $16::bool then rewind_note else ` + noteWithoutUnreachedSQL + ` end
	where ctid = any (array(
		select c.ctid from ` + Name(s.schema) + ` c, unnest(` + partitionArraysSQL + `) given (group_id, topic, topic_id, partition)
		where not $17::bool and exists (select from changed where ` + startedSQL + `) and not ` + samePartitionSQL + `
			and c.` + normalSQL + ` and c.next_offset > coalesce(c.rewind_from, 0)
		for update of c skip locked))
)
select true from changed`
	rewind := next.Rewind.Columns()
	args := s.arguments([]checkpoint.Partition{p}, server,
		previous.Series, previous.Offset, previous.Rewind.Columns().State,
		next.Series, next.Offset, rewind.State, rewind.From, rewind.Note,
		previous.Moved, previous.ResumesAfterRelease(next))
	return s.query(ctx, sql, args, expectRows(1))
}

func ignoreRows(pgx.Rows) error { return nil }

// scanInto returns a reader for a result with at most one row.
func scanInto(values ...any) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, values, func() error { return nil })
		return err
	}
}

// expectRows returns a reader that reports checkpoint.ErrChanged unless the result has n rows.
func expectRows(n int) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		tag, err := pgx.ForEachRow(rows, []any{nil}, func() error { return nil })
		if err == nil && tag.RowsAffected() != int64(n) {
			return checkpoint.ErrChanged
		}
		return err
	}
}

// query runs sql in its own transaction and in one round trip. READ WRITE makes it fail on a standby,
// whose checkpoints may lag.
//
// The transaction takes its ID before it locks the table. A VACUUM FULL that waits for that lock then has a
// later ID than the written rows, as rewrittenSQL expects.
func (s Store) query(ctx context.Context, sql string, args []any, read func(pgx.Rows) error) error {
	err := pgtx.InBatch(ctx, s.pool, pgtx.BeginWrite, func(b *pgx.Batch) {
		b.Queue("select pg_catalog.pg_current_xact_id()")
		b.Queue(sql, args...).Query(read)
	})
	return pgrole.WithRemedy(err, s.schema, pgrole.RewindGrants)
}
