package inbox

import (
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

// failureStatements is the SQL for failed_messages.
type failureStatements struct {
	insert               string
	insertWithProperties string

	// beginShort begins a transaction with shortLockTimeout.
	beginShort string

	// leaseNext takes (subscriber, duration, paused topics, busy keys), leases a due message, and
	// returns a dueMessage.
	leaseNext func(skip int64) string

	list string // takes (subscriber, offset, paused topics, busy keys) and returns arrays of due IDs and their keys
	// leaseByID also takes an ID. Its coalesce keeps the planner off the index on
	// next_attempt_at; see dueList.
	leaseByID string

	lock           string // takes (subscriber, id), locks the row and returns it
	setLockTimeout string // applies to lock and to the handler

	update          string // takes (subscriber, id, reason, error, attempts, interval)
	isStored        string // takes (subscriber, id, attempts) and reports whether update was committed
	release         string // takes (subscriber, id) and releases the lease
	releaseUnlocked string // like release, but skips a locked row
	isLeased        string // takes (subscriber, id)
	remove          string // takes (subscriber, id)
	removeRecord    string // like remove, but deletes the deduplication record
	assertSameTx    string // takes the transaction ID from lock, and fails in any other transaction
}

// shortLockTimeout is for statements that never need to wait for a handler.
const shortLockTimeout = 100 * time.Millisecond

// beginShortSQL also has each statement planned for the table's current size. failed_messages is usually
// empty, and a plan that was cached then would take quadratic time on a sudden backlog.
func beginShortSQL() string {
	return fmt.Sprintf("begin isolation level read committed read write; set local lock_timeout = %d; "+
		"set local plan_cache_mode = force_custom_plan", pgtext.Milliseconds(shortLockTimeout))
}

func newFailureStatements(cfg Config) failureStatements {
	table := pgx.Identifier{cfg.Schema, "failed_messages"}.Sanitize()
	processed := pgx.Identifier{cfg.Schema, "processed_messages"}.Sanitize()
	const columns = `subscriber_id, message_id, reason, error, attempts, next_attempt_at,
	message_type, topic, message_key, body, header_keys, header_values, message_time, position`
	const values = `$1::text, $2::text, $3::text, $4::text, $5::int, now() + $6::interval,
	$7::text, $8::text, $9::bytea, $10::bytea, $11::bytea[], $12::bytea[], $13::timestamptz, $14::text`
	// This makes an insert fail if row-level security would hide the row, which would never be retried.
	const visible = ` returning message_id`
	return failureStatements{
		insert:               `insert into ` + table + ` (` + columns + `) values (` + values + `)` + visible,
		insertWithProperties: `insert into ` + table + ` (` + columns + `, properties) values (` + values + `, $15::text::jsonb)` + visible,
		beginShort:           beginShortSQL(),
		leaseNext: func(skip int64) string {
			return leaseSQL(table, `next_attempt_at <= now() order by next_attempt_at limit 1 offset `+strconv.FormatInt(skip, 10))
		},
		leaseByID: leaseSQL(table, `message_id = $5::text and coalesce(next_attempt_at <= now(), false)`),
		list: `select array_agg(message_id), array_agg(` + keyHashSQL + `) from (select message_id, message_key from ` + table + `
	where subscriber_id = $1::text and next_attempt_at <= now() and ` + notSkippedSQL + `
	order by next_attempt_at limit ` + strconv.Itoa(dueListSize) + ` offset $2::bigint) due`,
		lock: `select message_id, reason, error, attempts, message_type, topic, message_key, body,
	header_keys, header_values, message_time, position, unfinished - 1, not ` + firstOfKeySQL(table, "f") + `,
	now() - failed_at, pg_current_xact_id()::text,
	` + propertiesSQL(table) + `
from ` + table + ` f
where subscriber_id = $1::text and message_id = $2::text
for update`,
		setLockTimeout: fmt.Sprintf("set local lock_timeout = %d", pgtext.Milliseconds(cfg.LockTimeout)),
		update: `update ` + table + `
set reason = $3::text, error = $4::text, attempts = $5::int, unfinished = 0, next_attempt_at = now() + $6::interval, last_failed_at = now()
where subscriber_id = $1::text and message_id = $2::text`,
		isStored: `select exists (select from ` + table + `
	where subscriber_id = $1::text and message_id = $2::text and attempts = $3::int and unfinished = 0)`,
		release: `update ` + table + `
set unfinished = unfinished - 1, next_attempt_at = now()
where subscriber_id = $1::text and message_id = $2::text and unfinished > 0`,
		releaseUnlocked: `update ` + table + `
set unfinished = unfinished - 1, next_attempt_at = now()
where (subscriber_id, message_id) = (select subscriber_id, message_id from ` + table + `
	where subscriber_id = $1::text and message_id = $2::text and unfinished > 0
	for update skip locked)`,
		isLeased: `select exists (select from ` + table + `
	where subscriber_id = $1::text and message_id = $2::text and unfinished > 0)`,
		remove:       `delete from ` + table + ` where subscriber_id = $1::text and message_id = $2::text`,
		removeRecord: `delete from ` + processed + ` where subscriber_id = $1::text and message_id = $2::text`,
		assertSameTx: `select (case when pg_current_xact_id_if_assigned()::text is not distinct from $1::text
	then '0' else '` + endedBySQL + `' end)::int`,
	}
}

const (
	keyHashSQL = `case when octet_length(message_key) > 0 then encode(sha256(message_key), 'hex') else '' end`
	// nullif hides the condition from the planner. A generic plan would otherwise expect no row
	// to pass, and sort the whole table.
	notSkippedSQL = `nullif(topic <> all ($3::text[]) and ` + keyHashSQL + ` <> all ($4::text[]), false) is not null`
)

// leaseSQL returns a statement that leases the row selected by choice. A postponed message does not
// count as earlier, because it may be waiting for a later one.
func leaseSQL(table, choice string) string {
	return `update ` + table + ` l
set unfinished = unfinished + 1, next_attempt_at = now() + $2::interval
where (subscriber_id, message_id) = (select subscriber_id, message_id from ` + table + ` f
	where subscriber_id = $1::text and (reason <> 'behind' or ` + firstOfKeySQL(table, "f") + `)
	and ` + notSkippedSQL + ` and ` + choice + `
	for update skip locked)
returning message_id, coalesce(octet_length(body), 0), ` + keyHashSQL + `,
	coalesce((select e.message_id from ` + table + ` e
		where octet_length(l.message_key) > 0 and e.subscriber_id = l.subscriber_id and ` + sameKeySQL("e.", "l.message_key") + `
		and e.sequence < l.sequence and e.reason not in ('behind', 'waiting') and e.topic <> all ($3::text[])
		and coalesce(e.next_attempt_at <= now() or e.next_attempt_at is not null and e.unfinished > 0, false)
		order by e.sequence limit 1), '')`
}

const hasPropertiesSQL = `select exists (select from pg_catalog.pg_attribute
	where attrelid = pg_catalog.to_regclass($1::text) and attname = 'properties')`

// propertiesSQL selects the properties of the message ($1, $2). If the table lacks the column, the
// name resolves to the null of the outer query, so one statement works with both schemas.
func propertiesSQL(table string) string {
	return `coalesce((select (select properties::text from ` + table + ` where subscriber_id = $1::text and message_id = $2::text)
	from (select null::text as properties) as absent), '')`
}

// orderStatements is the SQL for per-key order. Its updates leave locked rows to the next sweep.
type orderStatements struct {
	behind  string // takes (subscriber, key)
	unblock string // takes (subscriber, keys)
	sweep   string // takes (subscriber)

	// storedKeys takes (subscriber, keys), and locks those with stored messages. For each of them it returns
	// the key, whether it is draining, and whether it is locked. storedKey is the same for one key.
	storedKeys, storedKey string

	// These take (subscriber, key) and lock the key; see maxKeyLocks. tryShared returns whether it did.
	tryShared, awaitShared, awaitExclusive string

	// removeBlocked takes (subscriber, id) and deletes the message if it only waits for a predecessor.
	removeBlocked string
}

func newOrderStatements(cfg Config) orderStatements {
	table := pgx.Identifier{cfg.Schema, "failed_messages"}.Sanitize()
	// The sweep reads two rows per key, however many the key has. It uses an array because, without
	// table statistics, the server would evaluate an IN subquery for every row.
	head := func(condition string) string {
		return `select sha256(message_key) as key, message_id, sequence from ` + table + `
		where subscriber_id = $1::text and reason = 'behind' ` + condition + `
		order by sha256(message_key), sequence limit 1`
	}
	keyLock := func(function, key string) string { return keyLockSQL(cfg, function, key) }
	stored := func(given string) string {
		return `select k, draining, case when row_number() over () <= ` + strconv.Itoa(maxKeyLocks) + `
	then ` + keyLock("pg_try_advisory_xact_lock_shared", "k") + ` end
from ` + given + ` given (k), lateral (
	select reason = 'behind' or next_attempt_at <= now() or (next_attempt_at is not null and unfinished > 0) as draining
	from ` + table + ` where subscriber_id = $1::text and ` + sameKeySQL("", "k") + ` order by sequence limit 1) head`
	}
	return orderStatements{
		storedKeys:     stored("unnest($2::bytea[])"),
		storedKey:      stored("(select $2::bytea)"),
		tryShared:      "select " + keyLock("pg_try_advisory_xact_lock_shared", "$2::bytea"),
		awaitShared:    "select " + keyLock("pg_advisory_xact_lock_shared", "$2::bytea") + "::text",
		awaitExclusive: "select " + keyLock("pg_advisory_xact_lock", "$2::bytea") + "::text",
		removeBlocked:  `delete from ` + table + ` where subscriber_id = $1::text and message_id = $2::text and reason = 'behind'`,
		behind:         `select exists (select from ` + table + ` where subscriber_id = $1::text and ` + sameKeySQL("", "$2::bytea") + `)`,
		unblock: `update ` + table + ` set next_attempt_at = now()
where subscriber_id = $1::text and message_id = any (array(select message_id from ` + table + `
	where subscriber_id = $1::text and next_attempt_at is null and message_id = any (array(
		select message_id from unnest($2::bytea[]) given (k), lateral (select message_id, reason from ` + table + `
			where subscriber_id = $1::text and ` + sameKeySQL("", "k") + ` order by sequence limit 1) head
		where reason = 'behind'))
	for no key update skip locked))`,
		sweep: `with recursive heads as (
	(` + head("") + `)
	union all
	select next.* from heads, lateral (` + head("and sha256(message_key) > heads.key") + `) next
)
update ` + table + ` set next_attempt_at = now()
where (subscriber_id, message_id) in (select subscriber_id, message_id from ` + table + `
	where subscriber_id = $1::text and next_attempt_at is null and message_id = any (array(select message_id from heads
		where sequence = (select min(sequence) from ` + table + ` where subscriber_id = $1::text and sha256(message_key) = heads.key)))
	for no key update skip locked)`,
	}
}

// keyLockSQL calls an advisory lock function for a key of the subscriber $1. Workers of different versions
// must agree on the number.
func keyLockSQL(cfg Config, function, key string) string {
	return `pg_catalog.` + function + `(pg_catalog.hashtextextended(pg_catalog.encode(` + key + `, 'hex'),
		pg_catalog.hashtextextended(` + pgtext.Literal("ackafter key "+cfg.Schema+" ") + ` || $1::text, 0)))`
}

// sameKeySQL compares a row's key with key, using the index on its hash.
func sameKeySQL(row, key string) string {
	return `sha256(` + row + `message_key) = sha256(` + key + `) and ` + row + `message_key = ` + key
}

// firstOfKeySQL is true for the oldest row of each key.
func firstOfKeySQL(table, row string) string {
	return `not exists (select from ` + table + ` e where e.subscriber_id = ` + row + `.subscriber_id
	and ` + sameKeySQL("e.", row+".message_key") + ` and e.sequence < ` + row + `.sequence)`
}
