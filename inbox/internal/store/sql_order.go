package store

import "github.com/ackafter/ackafter/internal/retry/failedrow"

// This file has the statements that keep the order of a key. The function placeholders replaces the names in
// braces, and $1 is always the subscriber. The head of a key is its oldest row in failed_messages.
// The updates leave locked rows to the next sweep.

const (
	// ofKey selects the rows of the key k through the index on its hash.
	ofKey = `subscriber_id = $1::text and sha256(message_key) = sha256(k) and message_key = k`
	// draining is true for a head f whose key may soon be free.
	draining = `(f.` + failedrow.Behind + ` or ` + failedrow.DueOrLeased + `)`
)

// useIndexesSQL makes the statements that follow it in a transaction use the index that delivers their order.
// failed_messages is usually empty, and then every plan looks cheap: a scan of the table, or of an index
// that only selects the subscriber. Either would read all of a sudden backlog for each key or ID.
const (
	useIndexesSQL   = `select pg_catalog.set_config('enable_seqscan', 'off', true), pg_catalog.set_config('enable_sort', 'off', true)`
	resetIndexesSQL = `select pg_catalog.set_config('enable_seqscan', null, true), pg_catalog.set_config('enable_sort', null, true)`
)

// inIndexOrder has the effect of useIndexesSQL on one query with ORDER BY and LIMIT 1, without a statement
// of its own. It follows the table, and makes the planner expect so many rows that a sort is never
// the cheapest plan. The server produces those rows only if the table has a match.
const inIndexOrder = `, pg_catalog.generate_series(1, 1000) copies`

// behindSQL reports whether the key $2 has a row.
const behindSQL = `select exists (select from (select $2::bytea) given (k), {failed} where ` + ofKey + `)`

// storedKeysSQL returns those of the keys $2 that have a row, whether each is draining, and whether its
// lock was granted; see maxKeyLocks. $3 is consumer.Plan.KeepOrder, with which a draining key is not locked.
// The server would plan the statement anew each time, so one key has storedKeySQL.
const (
	storedKeysSQL = storedKeyColumns + ` from unnest($2::bytea[]) given (k), ` + headOfKey
	storedKeySQL  = storedKeyColumns + ` from (select $2::bytea) given (k), ` + headOfKey

	storedKeyColumns = `select k, draining,
	case when row_number() over () <= {max key locks} and not ($3::text::bool and draining)
		then pg_catalog.pg_try_advisory_xact_lock_shared({lock of k}) end`
	headOfKey = `lateral (select message_id, reason, ` + draining + ` as draining from {failed} f` + inIndexOrder + `
		where ` + ofKey + ` order by sequence limit 1) head`
)

// These statements lock the key $2 until the end of the transaction.
const (
	trySharedSQL      = `select pg_catalog.pg_try_advisory_xact_lock_shared({lock of $2})`
	awaitSharedSQL    = `select pg_catalog.pg_advisory_xact_lock_shared({lock of $2})::text`
	awaitExclusiveSQL = `select pg_catalog.pg_advisory_xact_lock({lock of $2})::text`
)

// unblockSQL makes the heads of the keys $2 due if they only wait for a predecessor.
const unblockSQL = `with unblocked as materialized (
	select message_id as id from unnest($2::bytea[]) given (k), ` + headOfKey + `
	where ` + failedrow.Behind + `)
` + makeUnblockedDue

// sweepSQL is unblockSQL for all keys. It reads two rows per key, however many the key has: heads finds
// the first row that is behind, with one index lookup per key, and unblocked checks that none precedes it.
const sweepSQL = `with recursive heads as (
	(` + behindRows + ` order by sha256(message_key), sequence limit 1)
	union all
	select next.* from heads, lateral (` + behindRows + ` and sha256(message_key) > heads.key
		order by sha256(message_key), sequence limit 1) next),
unblocked as materialized (
	select message_id as id from heads where sequence = (select sequence from {failed}
		where subscriber_id = $1::text and sha256(message_key) = heads.key order by sequence limit 1))
` + makeUnblockedDue

// makeUnblockedDue finds its rows like takeSQL.
const makeUnblockedDue = `update {failed} set next_attempt_at = now()
where {row address} = any (array(select r.{row address} from unblocked, lateral (select {row address} from {failed}
	where subscriber_id = $1::text and message_id between id and id and ` + failedrow.Unscheduled + `
	order by message_id for no key update skip locked) r))
and nullif(subscriber_id = $1::text and message_id in (select id from unblocked), false) is not null`

const behindRows = `select sha256(message_key) as key, message_id, sequence from {failed} where subscriber_id = $1::text and ` + failedrow.Behind

// countSQL returns the number of rows that are due or behind, up to a limit, and whether enough wait for a probe. Each ORDER BY
// selects an index that skips the other rows; see useIndexesSQL. The planner would drop the order of a column with one value.
const countSQL = `select count(*), (select count(*) = ` + probeFrom + ` from (select from ` + notYetDue + ` limit ` + probeFrom + `) later)
from (
	(select from {failed} where subscriber_id = $1::text and ` + failedrow.Due + ` order by next_attempt_at limit 1000000)
	union all
	(select from {failed} where subscriber_id = $1::text and ` + failedrow.BehindAsRange + ` order by reason limit 1000000)) waiting`

// blockedSQL returns the heads with the most rows behind them, for inboxlink.BlockedKey. It leaves out a
// head that will be retried, unless a row has waited behind it for a minute.
const blockedSQL = `select message_id, reason, left(error, 1000), waiting, count(*) over ()
from (select sha256(message_key) as key, count(*) as waiting, min(failed_at) as since
		from (select message_key, failed_at from {failed} where subscriber_id = $1::text and ` + failedrow.Behind + ` limit 100000) behind
		group by key) keys,
	lateral (select message_id, reason, error, next_attempt_at from {failed}
		where subscriber_id = $1::text and sha256(message_key) = key and message_key is not null
		order by sequence limit 1) head
where ` + failedrow.NotBehind + ` and (` + failedrow.Unscheduled + ` or since < now() - interval '1 minute')
order by waiting desc, message_id limit 10`
