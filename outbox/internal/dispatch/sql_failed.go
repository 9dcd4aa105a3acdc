package dispatch

import "github.com/ackafter/ackafter/internal/retry/failedrow"

// This file has the statements for the events in failed_messages.

// blockingRows selects the rows of subscriber $1 that block their lane. It matches failed_messages_lane.
const blockingRows = `subscriber_id = $1::text and event_lane is not null and ` + failedrow.Pending

// firstOfLanes + a condition + byLane selects the head of a lane, and forces that index.
const (
	firstOfLanes = `select event_lane, sequence, message_id, next_attempt_at from {failed} where ` + blockingRows
	byLane       = ` order by event_lane, sequence limit 1`
)

// blockedSQL returns which of the given lanes are blocked. Parameters: subscriber, lanes.
const blockedSQL = `select lane from unnest($2::int8[]) lane, lateral (` + firstOfLanes + ` and event_lane = lane` + byLane + `) head`

// setAsideSQL copies events to failed_messages, each with a suffix if its ID is already in use there.
// failed_at increases with each event, because failures.Store.RetryAll sorts by it. Parameters:
// subscriber, shard, destination, and the parallel arrays that withEvents names.
const setAsideSQL = withEvents + `,
own as (insert into {processed} (subscriber_id, message_id)
	select $1::text, id from events where may_keep_id
	on conflict do nothing returning message_id),
` + nameEvents + `,
other as (insert into {processed} (subscriber_id, message_id) select $1::text, message_id from named where message_id <> id)` + insertFailed

// setAsideUnrecordedSQL replaces setAsideSQL if Citus has distributed processed_messages. The record
// there serves only a foreign key, which that layout lacks.
const setAsideUnrecordedSQL = withEvents + `,
own as (select id as message_id from events where may_keep_id
	and not exists (select from {failed} where subscriber_id = $1::text and message_id = id offset 0)),
` + nameEvents + insertFailed

const withEvents = `with events as materialized (
	select event.*, n, lane, reason, error, attempts, delay, first_with_id and octet_length(id) between 1 and 512 as may_keep_id
	from unnest($4::int8[], $5::int8[], $6::text[], $7::text[], $8::int8[], $9::float8[], $10::bool[])
			with ordinality failure (seq, lane, reason, error, attempts, delay, first_with_id, n),
		lateral (select * from {outbox} where shard = $2::int2 and destination = $3::text and seq = failure.seq limit 1) event)`

const nameEvents = `named as materialized (select *,
	case when may_keep_id and id in (table own) then id else left(id, 100) || '~' || gen_random_uuid() end as message_id from events)`

const insertFailed = `
insert into {failed} (subscriber_id, message_id, event_id, event_lane, reason, error, attempts, next_attempt_at,
	message_type, topic, message_key, body, header_keys, header_values, message_time, position, failed_at, last_failed_at)
select $1::text, message_id, id, lane, reason, error, attempts, clock_timestamp() + make_interval(secs => delay),
	type, aggregatetype, convert_to(aggregateid, 'UTF8'), payload,
	array(select convert_to(k, 'UTF8') from unnest(header_keys, header_values) h (k, v)),
	array(select v from unnest(header_keys, header_values) h (k, v)), created_at, 'outbox/' || shard || '@' || seq,
	clock_timestamp(), clock_timestamp()
from (select * from named order by n) in_order`

// unblockSQL schedules the head of each given lane, if it has no due time. Parameters: subscriber, lanes.
const unblockSQL = `update {failed} set next_attempt_at = now()
where ctid = any (array(select free.ctid
	from unnest($2::int8[]) lane, lateral (` + firstOfLanes + ` and event_lane = lane` + byLane + `) head,
		lateral (select ctid from {failed}
			where ` + blockingRows + ` and event_lane = lane and sequence >= head.sequence and sequence <= head.sequence
			order by event_lane, sequence limit 1 for update skip locked) free
	where head.` + failedrow.Unscheduled + `)) and ` + failedrow.Unscheduled

// sweepSQL reads the heads of one page of lanes. It returns the lanes whose head has no due time, the
// number of lanes, and the last lane. Parameters: subscriber, the lane after which to start, page size.
const sweepSQL = `with recursive heads as ((` + firstOfLanes + ` and event_lane > $2::int8` + byLane + `)
	union all select head.* from heads, lateral (` + firstOfLanes + ` and event_lane > heads.event_lane` + byLane + `) head)
select array_agg(event_lane) filter (where ` + failedrow.Unscheduled + `), count(*), coalesce(max(event_lane), 0)
from (select * from heads limit $3::int4) page`

// dueOfOthersSQL locks the due retries of all topics but some. Parameters: subscriber, limit, the
// topics to skip, the earliest due time.
const dueOfOthersSQL = selectRetries + `(select ctid as place, * from {failed} f
			where subscriber_id = $1::text and next_attempt_at between $4::timestamptz and now()
				and topic not in (select unnest($3::text[])) and ` + isHead + `
			order by next_attempt_at limit $2::int4 for update skip locked) head` + withFollowers

// dueOfTopicsSQL locks the first due retries of some topics. Parameters: subscriber, limit, and the
// slices of a topicRead.
const dueOfTopicsSQL = selectRetries + `unnest($3::text[], $4::int8[], $5::timestamptz[]) wanted (topic, lanes, after),
		lateral (select ctid as place, * from {failed} f
			where ` + retriesInIndex + ` and hashtextextended(topic, 0) = hashtextextended(wanted.topic, 0)
				and next_attempt_at > wanted.after and ` + failedrow.Due + `
				and subscriber_id || '' = $1::text and topic = wanted.topic and ` + isHead + `
			order by next_attempt_at limit wanted.lanes for update skip locked) head` + withFollowers

// selectRetries + a query for lane heads + withFollowers reads a batch of retries. It adds the rest of
// a lane if the head was only blocked and has not failed, or if an operator made the next event due as well.
const (
	selectRetries = `select place::text, head_due, message_id, attempts, coalesce(event_id, message_id), topic, message_key, message_type, body,
	header_keys, header_values, coalesce(message_time, failed_at)
from (select *, sum(size) over (rows unbounded preceding) - size as before
	from (select event.*, head.next_attempt_at as head_due, coalesce(octet_length(event.body), 0) + pg_column_size(event.header_values) as size
		from `
	withFollowers = `,
		lateral (select head.* union all select * from (select ctid, * from {failed}
			where (head.` + failedrow.Behind + ` or (select ` + failedrow.Due + ` from (` + firstOfLanes + `
					and event_lane = head.event_lane and sequence > head.sequence` + byLane + `) following))
				and ` + blockingRows + ` and event_lane = head.event_lane and sequence > head.sequence
			order by event_lane, sequence limit $2::int4 for update) behind) event
		limit $2::int4) due) sized
where before < {bytes}`

	// isHead is true if row f is the first of its lane, or has no lane.
	isHead = `(event_lane is null or sequence = (select sequence from (` + firstOfLanes + ` and event_lane = f.event_lane` + byLane + `) first))`

	// retriesInIndex selects the scheduled retries of subscriber $1. It matches failed_messages_topic.
	retriesInIndex = `hashtextextended(subscriber_id, 0) = hashtextextended($1::text, 0)
				and ` + failedrow.Scheduled + ` and event_id is not null`
)

// firstDueSQL returns the earliest due time of all topics but some, and at most the current time. It
// reads one index entry per topic. Parameters: subscriber, the topics to skip.
const firstDueSQL = `with recursive topics as ((` + firstRetry + byRetryTopic + `)
	union all select next.* from topics, lateral (` + firstRetry + ` and hashtextextended(topic, 0) > topics.hash` + byRetryTopic + `) next)
select least(min(next_attempt_at), now()) from topics where hash not in (select hashtextextended(unnest($2::text[]), 0))`

const (
	firstRetry   = `select hashtextextended(topic, 0) as hash, next_attempt_at from {failed} where ` + retriesInIndex
	byRetryTopic = ` order by hashtextextended(topic, 0), next_attempt_at limit 1`
)

// undeliveredSQL looks for an event. It scans the outbox only if the event has not failed.
// Parameters: subscriber, destination, ID.
const undeliveredSQL = `select exists (select from {failed} where subscriber_id = $1::text and message_id = $3::text)
	or exists (select from {outbox} where shard = any ({all shards}) and destination = $2::text and id = $3::text)`

// failSQL records a failed retry. Parameters: ctid of a locked row, reason, error, attempts, delay in seconds.
const failSQL = `update {failed} set reason = $2::text, error = $3::text, attempts = $4::int4, last_failed_at = clock_timestamp(),
	next_attempt_at = clock_timestamp() + make_interval(secs => $5::float8)
where ctid = $1::text::tid`

// postponeSQL delays a retry without counting an attempt. Parameters: ctid of a locked row, delay in seconds.
const postponeSQL = `update {failed} set next_attempt_at = clock_timestamp() + make_interval(secs => $2::float8) where ctid = $1::text::tid`

// locateFailedSQL locks a retry and returns its ctid, or an empty string if it has been attempted,
// edited or removed since it was read. Parameters: subscriber, message ID, attempts, body.
const locateFailedSQL = `select coalesce((select place::text from (select ctid as place, * from {failed}
		where subscriber_id = $1::text and message_id >= $2::text and message_id <= $2::text order by message_id limit 1 for update) event
	where attempts = $3::int4 and body is not distinct from $4::bytea), '')`

// removeFailedSQL deletes an event after a successful retry. Parameters: subscriber, ctid of a locked row.
const removeFailedSQL = `with gone as (delete from {failed} where ctid = $2::text::tid returning message_id)
delete from {processed} where subscriber_id = $1::text and message_id = (select message_id from gone)`

// removeUnrecordedSQL replaces removeFailedSQL; see setAsideUnrecordedSQL.
const removeUnrecordedSQL = `delete from {failed} where ctid = $2::text::tid and subscriber_id || '' = $1::text`
