package inbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/migrations"
)

// CheckRewind returns nil if the database supports consumer.Config.Rewind. That requires the feature
// [migrations.Checkpoints] with its privileges, and one server that holds all tables, which excludes
// Citus. A transient error wraps [consumer.ErrOutage], and any other names the remedy. A runner with
// the option makes this check at startup.
func (in *Inbox) CheckRewind(ctx context.Context) error {
	if err := in.Validate(); err != nil {
		return err
	}
	err := in.checkRewind(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, migrations.ErrOutdated), errors.Is(err, migrations.ErrNewer), !pgerr.IsTransient(err):
		return fmt.Errorf("inbox: consumer.Config.Rewind is not possible: %w", err)
	}
	return fmt.Errorf("inbox: check the table checkpoints: %w: %w", consumer.ErrOutage, err)
}

var errSeveralServers = pgerr.NewConfigError("with Citus, or if processed_messages is a view or a foreign table, " +
	"one server can lose effects while another keeps the checkpoint: turn the option off, and use synchronous replication")

func (in *Inbox) checkRewind(ctx context.Context) error {
	l, err := layout.Read(ctx, in.pool, in.cfg.Schema)
	if err != nil {
		return err
	}
	if l.Citus || l.Remote {
		return errSeveralServers
	}
	if err := migrations.CheckFeature(ctx, in.pool, in.cfg.Schema, migrations.Checkpoints); err != nil {
		return err
	}
	return pgtx.CheckPrivileges(ctx, in.pool, in.cfg.Schema, pgtx.RewindGrants)
}

// Checkpoints is called by the runner if consumer.Config.Rewind is set. Its result is of no use to
// other callers. An inbox that wraps this one supports the option by embedding it.
func (in *Inbox) Checkpoints(subscriber string) checkpoint.Store {
	return checkpointStore{in: in, subscriber: subscriber}
}

// checkpointStore implements checkpoint.Store with the table checkpoints.
type checkpointStore struct {
	in         *Inbox
	subscriber string
}

func (s checkpointStore) table(name string) string {
	return pgx.Identifier{s.in.cfg.Schema, name}.Sanitize()
}

func (s checkpointStore) Check(ctx context.Context) error { return s.in.CheckRewind(ctx) }

// All statements that take partitions begin with the parameters (table, subscriber, groups, topics,
// topic IDs, numbers), which samePartitionSQL compares as the relation given.
const (
	partitionArraysSQL = `$3::text[], $4::text[], $5::text[], $6::int4[]`
	samePartitionSQL   = `(c.subscriber_id, c.group_id, c.topic, c.topic_id, c.partition) =
	($2::text, given.group_id, given.topic, given.topic_id, given.partition)`
)

func (s checkpointStore) arguments(partitions []checkpoint.Partition, more ...any) []any {
	var groups, topics, ids []string
	var numbers []int32
	for _, p := range partitions {
		groups = append(groups, p.Group)
		topics = append(topics, p.Topic)
		ids = append(ids, p.TopicID)
		numbers = append(numbers, int32(p.Number))
	}
	return append([]any{s.table("checkpoints"), s.subscriber, groups, topics, ids, numbers}, more...)
}

func (s checkpointStore) Load(ctx context.Context, partitions []checkpoint.Partition) (string, map[checkpoint.Partition]checkpoint.Record, error) {
	// The outer join returns the server even without a record.
	sql := `select ` + serverSQL + `, coalesce(given.n, 0), coalesce(series, 0), coalesce(next_offset, 0),
	extract(epoch from pg_catalog.now() - coalesce(saved_at, 'epoch'))::float8, coalesce(rewind_state, ''), coalesce(rewind_from, -1)
from (select) one left join (unnest(` + partitionArraysSQL + `) with ordinality given (group_id, topic, topic_id, partition, n)
	join ` + s.table("checkpoints") + ` c on ` + samePartitionSQL + `) on true`
	var server string
	records := map[checkpoint.Partition]checkpoint.Record{}
	err := s.query(ctx, sql, s.arguments(partitions), func(rows pgx.Rows) error {
		var n int
		var seconds float64
		var r checkpoint.Record
		_, err := pgx.ForEachRow(rows, []any{&server, &n, &r.Series, &r.Offset, &seconds, &r.State, &r.RewindFrom}, func() error {
			r.Age = time.Duration(seconds * float64(time.Second))
			if n > 0 {
				records[partitions[n-1]] = r
			}
			return nil
		})
		return err
	})
	return server, records, err
}

func (s checkpointStore) Create(ctx context.Context, p checkpoint.Partition) error {
	sql := `insert into ` + s.table("checkpoints") + ` (subscriber_id, group_id, topic, topic_id, partition)
values ($1::text, $2::text, $3::text, $4::text, $5::int4) on conflict (subscriber_id, group_id, topic, topic_id, partition) do nothing`
	err := s.query(ctx, sql, []any{s.subscriber, p.Group, p.Topic, p.TopicID, p.Number}, func(pgx.Rows) error { return nil })
	if pgerr.Is(err, pgerr.InvalidColumnReference) { // pg_restore adds keys after all rows
		return fmt.Errorf("the table checkpoints has no primary key: wait for the restore to finish, or repeat one that has failed: %w", err)
	}
	return err
}

func (s checkpointStore) Advance(ctx context.Context, server string, updates []checkpoint.Update) error {
	var partitions []checkpoint.Partition
	var replaces, series, previous, offsets []int64
	for _, u := range updates {
		partitions = append(partitions, u.Partition)
		replaces = append(replaces, u.Replaces)
		series = append(series, u.Series)
		previous = append(previous, u.Previous)
		offsets = append(offsets, u.Offset)
	}
	sql := `update ` + s.table("checkpoints") + ` c
set next_offset = case when c.series = given.series then greatest(c.next_offset, given.next_offset) else given.next_offset end,
	series = given.series, saved_at = pg_catalog.now(), rewind_state = '', rewind_from = null, rewind_note = null
from unnest(` + partitionArraysSQL + `, $8::int8[], $9::int8[], $10::int8[], $11::int8[])
	given (group_id, topic, topic_id, partition, replaces, series, previous, next_offset)
where ` + samePartitionSQL + `
	and c.series in (given.replaces, given.series) and c.next_offset >= given.previous
	and ` + serverSQL + ` = $7::text
returning true`
	return s.query(ctx, sql, s.arguments(partitions, server, replaces, series, previous, offsets), expectRows(len(updates)))
}

func (s checkpointStore) SetRewind(ctx context.Context, server string, previous checkpoint.Record, r checkpoint.Rewind) error {
	sql := `with changed as (
	update ` + s.table("checkpoints") + ` c
	set series = $11::int8, next_offset = $12::int8, rewind_state = $13::text, rewind_from = $14::int8, rewind_note = $15::text
	from unnest(` + partitionArraysSQL + `) given (group_id, topic, topic_id, partition)
	where ` + samePartitionSQL + `
		and (c.series, c.next_offset, c.rewind_state) = ($8::int8, $9::int8, $10::text) and ` + serverSQL + ` = $7::text
	returning c.rewind_state
), recorded as (
	insert into ` + s.table("operator_actions") + ` (actor, action, subscriber_id, message_id, note)
	select 'worker', 'rewind', $2::text, '', $15::text from changed where rewind_state = '` + string(checkpoint.Started) + `'
)
select true from changed`
	args := s.arguments([]checkpoint.Partition{r.Partition}, server,
		previous.Series, previous.Offset, string(previous.State), r.Series, r.To, string(r.State), r.From, r.Note)
	return s.query(ctx, sql, args, expectRows(1))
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
func (s checkpointStore) query(ctx context.Context, sql string, args []any, read func(pgx.Rows) error) error {
	err := pgtx.WithConn(ctx, s.in.pool, func(conn *pgxpool.Conn) error {
		var b pgx.Batch
		b.Queue("begin isolation level read committed read write")
		b.Queue(sql, args...).Query(read)
		b.Queue("commit")
		return conn.SendBatch(ctx, &b).Close()
	})
	return pgtx.WithRemedy(err, s.in.cfg.Schema, pgtx.RewindGrants)
}
