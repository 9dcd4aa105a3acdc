package dispatch

// This file has the statements that read and delete the rows of one shard. The function placeholders
// replaces the names in braces. The comments use these terms:
//
//   - A lane is the events of one topic and key, which must be published in the order of seq.
//   - A held event is one that the dispatcher has read and remembers, because its target could not
//     take it. Scans leave it out, and rereadSQL reads it when the target has room.
//   - A skipped topic has more such events than the dispatcher remembers. Only oneTopic reads it.
//   - A failed event has moved to failed_messages, and blocks the later events of its lane.
//   - A lock is the integer that shardQueue.lockID derives from the destination and the shard.
//   - The epoch is a text that changes with a restart, a failover or a rewrite of the table. Positions
//     that the dispatcher remembers are valid only within one epoch.

// lockSQL tries to lock a shard, and passes the result to readSQL in a setting. It is separate so that
// the snapshot of readSQL includes the previous holder's deletes. Parameters: lock, epoch.
const lockSQL = `select set_config('ackafter.shard_locked',
	(` + epochSQL + ` = $2::text and pg_try_advisory_xact_lock({outbox oid}::oid::int4, $1::int4))::text, true)::bool`

// awaitLockSQL waits for the lock of a shard. Parameter: lock.
const awaitLockSQL = `select pg_advisory_xact_lock({outbox oid}::oid::int4, $1::int4)`

// keyedEvents selects the events of destination $1 that have a key. It lists all $2 shards so that
// the primary key can be used.
const keyedEvents = `shard = any (array(select generate_series(0, $2::int4 - 1)::int2)) and destination = $1::text and aggregateid is not null`

// scanSources selects the rows of each kind of scan, in the order of seq. The parameters are:
//
//	$1 shard
//	$2 destination
//	$3 the lowest seq to read
//	$4 the seqs of held events
//	$5 the topics to skip or, for oneTopic, the topic to read
//	$6 limit
//
// The table has two indexes, and the "order by" of a statement decides which one the planner uses.
// Only the primary key delivers the order "seq". Only the following index delivers "seq - 0":
//
//	outbox_topic (hashtextextended(destination, shard), hashtextextended(aggregatetype, 0), (seq - 0))
var scanSources = [scanKinds]string{
	// inOrder is the usual scan. It walks the primary key, and so must pass each row of a skipped topic.
	inOrder: `select ctid, * from {outbox}
		where shard = $1::int2 and destination = $2::text and seq >= $3::int8 and ` + notHeld + `
			and aggregatetype not in (select unnest($5::text[]))
		order by seq limit $6::int4`,

	// byTopics returns the same rows without passing those of skipped topics. It is chosen when they
	// are the majority. Its steps are:
	//
	//   - heads finds the first row of each topic in the shard, with one index lookup per topic.
	//   - topics drops the skipped ones, and notes whether the first row is unread: at or after $3, and
	//     not held.
	//   - candidates keeps the topics that can contribute one of the first $6 rows. Of those with an
	//     unread first row, these are the $6 oldest. The others all stay, because their first unread
	//     row is not known yet.
	//   - first reads up to $6 seqs of each candidate, and keeps the lowest $6.
	//   - event fetches those rows by primary key, which checks the real shard and destination.
	//
	// The result differs only if two topics have the same 64-bit hash, and one is skipped. The other is
	// then skipped too. "limit 1" in a lateral subquery makes the planner look up each row separately.
	byTopics: `with recursive heads as ((` + firstOfTopic + byTopicHash + `)
			union all select next.* from heads, lateral (` + firstOfTopic + ` and ` + topicHash + ` > heads.hash` + byTopicHash + `) next),
		topics as (select hash, seq, seq >= $3::int8 and ` + notHeld + ` as unread from heads
			where hash not in (select hashtextextended(unnest($5::text[]), 0))),
		candidates as (select hash from topics where not unread union all (select hash from topics where unread order by seq limit $6::int4))
		select event.* from (select seq from candidates, lateral (select seq from {outbox}
					where ` + unreadInIndex + ` and ` + topicHash + ` = candidates.hash order by seq - 0 limit $6::int4) unread
				order by seq limit $6::int4) first,
			lateral (select ctid, * from {outbox} where shard = $1::int2 and destination = $2::text and seq = first.seq limit 1) event`,

	// oneTopic reads a skipped topic once its target has room. The second line of conditions excludes
	// rows whose hashes are equal by chance. "+ 0" and "|| ''" keep the primary key out of the plan.
	oneTopic: `select ctid, * from {outbox}
		where ` + unreadInIndex + ` and ` + topicHash + ` = hashtextextended(($5::text[])[1], 0)
			and aggregatetype = ($5::text[])[1] and shard + 0 = $1::int2 and destination || '' = $2::text
		order by seq - 0 limit $6::int4`,
}

const (
	notHeld       = `seq not in (select unnest($4::int8[]))`
	shardInIndex  = `hashtextextended(destination, shard) = hashtextextended($2::text, $1::int2)`
	unreadInIndex = shardInIndex + ` and seq - 0 >= $3::int8 and ` + notHeld
	topicHash     = `hashtextextended(aggregatetype, 0)`
	firstOfTopic  = `select ` + topicHash + ` as hash, seq from {outbox} where ` + shardInIndex
	byTopicHash   = ` order by ` + topicHash + `, seq - 0 limit 1`
)

// readSQL reads the rows of a scan, up to the size of a batch, if the shard is locked. Its first
// column is the size of the rows so far.
func readSQL(source string) string {
	return `select total, seq, ctid::text, id, aggregatetype, aggregateid, type, payload, header_keys, header_values, created_at
from (select *, sum(size) over (rows unbounded preceding) as total
	from (select *, coalesce(octet_length(payload), 0) + coalesce(octet_length(aggregateid), 0) + coalesce(pg_column_size(header_values), 0) as size
		from (` + source + `) unread where current_setting('ackafter.shard_locked')::bool) oldest) sized
where total - size < {bytes}`
}

// listSQL returns the seq values of a scan. It needs no lock and ignores the size of a batch, so it
// lists at least the rows that readSQL would read at that moment.
func listSQL(source string) string { return `select array(select seq from (` + source + `) unread)` }

// obstaclesSQL runs after the reads of a batch. Parameters: subscriber, shard, destination. Its columns are:
//
//  1. Whether failed_messages has an event that blocks a lane. If not, the batch need not look for
//     blocked events.
//  2. Whether an event with a key has a higher seq than the sequence has issued, as after a restore of
//     the rows without the sequence. A later event of that key would get a lower seq and overtake it,
//     so the batch publishes nothing.
const obstaclesSQL = `select (select count(*) > 0 from (` + firstOfLanes + byLane + `) head),
	exists (select from {outbox} where shard = $2::int2 and destination = $3::text and aggregateid is not null
		and seq > (select last_value - (not is_called)::int from {sequence}))`

// rereadSQL reads held events in the given order. Parameters: shard, destination, seqs.
const rereadSQL = `select event.* from unnest($3::int8[]) with ordinality held (seq, n),
	lateral (select seq, ctid::text, id, aggregatetype, aggregateid, type, payload, header_keys, header_values, created_at
		from {outbox} where shard = $1::int2 and destination = $2::text and seq = held.seq limit 1) event
where current_setting('ackafter.shard_locked')::bool order by n`

// isSentRow finds the row of the event "sent" again, when a slow publish has outlasted the transaction that read it. It
// compares the ID, because a failover or a repair of the sequence can give the same seq to another event.
const isSentRow = `seq = sent.seq and id = sent.id`

// locateSQL returns the ctid of each event, or an empty string if the row is gone or the epoch has changed.
// Parameters: shard, destination, seqs, IDs, epoch.
const locateSQL = `select coalesce((select ctid::text from {outbox}
	where shard = $1::int2 and destination = $2::text and ` + isSentRow + ` and (select ` + epochSQL + ` = $5::text)), '')
from unnest($3::int8[], $4::text[]) with ordinality sent (seq, id, n) order by n`

// removePublishedSQL does the work of locateSQL, removeLeasesSQL and removeSQL for the calls of all shards. Parameters:
// destination, owner, the shards and IDs of the calls, and the shards, seqs, IDs and epochs of the events.
const removePublishedSQL = `with unleased as (delete from {leases} where ctid = any (array(select (select ctid from {leases}
		where shard = ended.shard and destination = $1::text and owner = $2::text and call = ended.call)
	from unnest($3::int2[], $4::int8[]) ended (shard, call))))
delete from {outbox} where ctid = any (array(select (select ctid from {outbox}
		where shard = sent.shard and destination = $1::text and ` + isSentRow + `)
	from unnest($5::int2[], $6::int8[], $7::text[], $8::text[]) sent (shard, seq, id, epoch)
	where sent.epoch = (select ` + epochSQL + `))) and {skip flush}`

// removeSQL deletes a batch by ctid. A range of seq would include late commits, and with a list of seqs
// the planner may scan the whole shard. The bound on seq protects a new row that reuses a ctid, and
// "+ 0" keeps the index out of the plan. Parameters: ctids, their highest seq.
const removeSQL = `delete from {outbox} where ctid = any ($1::text[]::tid[]) and seq + 0 <= $2::int8 and {skip flush}`
