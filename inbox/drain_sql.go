package inbox

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/ackafter/ackafter/consumer"
)

// drainStatements is the SQL of a drainSession.
type drainStatements struct {
	// list takes (subscriber, KeepOrder, paused topics, busy keys, trusted transactions). For the most overdue
	// keys, it returns the first messages in order: key, ID, topic, size, whether it is postponed, and a rowState.
	list string
	// begun follows begin, and returns the transaction ID.
	begun string
	// take takes (subscriber, KeepOrder, ids). It locks the keys, deletes the messages that are still
	// ready, and returns them for scanTaken. It never waits for a key. It finds each ID as an ordered
	// range, because only the primary key delivers that order; see useIndexesSQL.
	take string
	// count takes (subscriber) and returns the number of messages that are due or behind, up to a limit.
	count string
}

// The values of a row's state in drainStatements.list.
const (
	rowReady  = "ready"
	rowLeased = "lease" // it can be retried, but only under a lease
	rowWaits  = "wait"  // it is not due, or another worker has it
)

func newDrainStatements(cfg Config) drainStatements {
	table := pgx.Identifier{cfg.Schema, "failed_messages"}.Sanitize()
	const (
		keepOrder = `$2::text::bool`
		runnable  = `coalesce(next_attempt_at <= now() or (` + keepOrder + ` and reason = 'behind' and unfinished = 0), false)`
		// An update after SELECT FOR UPDATE leaves its own ID in xmax.
		untouched = `(xmax = 0 or xmax = xmin or xmax::text = any ($5::text[]))`
		inUse     = `(not ` + untouched + ` and age(xmax) <= (select age(pg_snapshot_xmin(pg_current_snapshot())::xid)))`
		unpaused  = `topic <> all ($3::text[])`
		// coalesce keeps the planner off the index on next_attempt_at. After a bulk retry, its statistics
		// still show no due messages, and it would read all of them for each key.
		inChain = `coalesce(` + keepOrder + ` or (` + unpaused + ` and (next_attempt_at <= now() or (next_attempt_at is not null and unfinished > 0))), false)`
		columns = `message_id, topic, coalesce(octet_length(body), 0) as size, reason = 'waiting' as postponed, sequence, case
		when not ` + runnable + ` or not ` + unpaused + ` or ` + inUse + ` then '` + rowWaits + `'
		when unfinished > 0 or not ` + untouched + ` or message_id like '` + unidentifiedPrefix + `%' or octet_length(body) > 1048576
			or (reason = 'behind' and not ` + keepOrder + `) then '` + rowLeased + `'
		else '` + rowReady + `' end as state`
	)
	return drainStatements{
		list: `with due as materialized (select next_attempt_at, message_key, ` + keyHashSQL + ` as key, ` + columns + `
	from ` + table + ` where subscriber_id = $1::text and next_attempt_at <= now() and ` + notSkippedSQL + ` and not ` + inUse + `
	order by next_attempt_at limit 1000),
keys as materialized (select key, message_key, min(next_attempt_at) as since, min(sequence) as first from due where key <> '' group by 1, 2)
select key, message_id, topic, size, postponed, state from (
	select next_attempt_at as since, sequence as first, key, message_id, topic, size, postponed, sequence, state from due where key = ''
	union all
	select since, first, key, r.* from keys, lateral (select ` + columns + ` from ` + table + `
		where subscriber_id = $1::text and ` + sameKeySQL("", "keys.message_key") + `
		and ` + inChain + `
		order by sequence limit (select least(4000, 16000 / greatest(count(*), 1)) from keys)) r
) listed order by since, first, key, sequence`,
		begun: `select pg_catalog.pg_current_xact_id()::text, ` + setTimeoutsSQL(cfg, shortLockTimeout),
		take: `with taken as (delete from ` + table + ` where ctid = any (array(
	select r.ctid from unnest($3::text[]) given (id), lateral (select ctid from ` + table + `
		where subscriber_id = $1::text and message_id between id and id and unfinished = 0 and ` + runnable + `
		and case when octet_length(message_key) > 0 then ` + keyLockSQL(cfg, "pg_try_advisory_xact_lock", "message_key") + ` else true end
		order by message_id for update skip locked) r))
	and nullif(subscriber_id = $1::text and message_id = any ($3::text[]), false) is not null
	returning *)
select message_id, reason, error, attempts, message_type, topic, message_key, body, header_keys, header_values, message_time,
	position, now() - failed_at, (select (select properties::text from (select taken.*) stored) from (select null::text as properties) absent)
from taken`,
		count: `select count(*) from ((select from ` + table + ` where subscriber_id = $1::text and next_attempt_at <= now() limit 1000000)
	union all (select from ` + table + ` where subscriber_id = $1::text and reason = 'behind' limit 1000000)) waiting`,
	}
}

// scanTaken decodes a binary row of drainStatements.take.
func scanTaken(types *pgtype.Map, values [][]byte) (consumer.Failure, error) {
	f := consumer.Failure{
		Reason:     consumer.Reason(values[1]),
		Error:      string(values[2]),
		Attempts:   int(int32(binary.BigEndian.Uint32(values[3]))),
		Properties: string(values[13]),
	}
	f.Message = &consumer.Message{
		ID:       string(values[0]),
		Type:     string(values[4]),
		Topic:    string(values[5]),
		Key:      slices.Clone(values[6]),
		Body:     slices.Clone(values[7]),
		Position: string(values[11]),
		Attempt:  f.Attempts + 1,
	}
	var keys, headers [][]byte
	var sent pgtype.Timestamptz
	err := errors.Join(
		types.Scan(pgtype.ByteaArrayOID, pgtype.BinaryFormatCode, values[8], &keys),
		types.Scan(pgtype.ByteaArrayOID, pgtype.BinaryFormatCode, values[9], &headers),
		types.Scan(pgtype.TimestamptzOID, pgtype.BinaryFormatCode, values[10], &sent),
		types.Scan(pgtype.IntervalOID, pgtype.BinaryFormatCode, values[12], &f.Age))
	for i := range min(len(keys), len(headers)) {
		f.Message.Headers = append(f.Message.Headers, consumer.Header{Key: string(keys[i]), Value: headers[i]})
	}
	f.Message.Time = sent.Time
	return f, err
}
