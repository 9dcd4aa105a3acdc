package dispatch

import (
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// statements holds a dispatcher's SQL. Each statement casts its parameters and leaves no session
// state, so it works in every pgx query mode and through PgBouncer.
type statements struct {
	// In this file.
	settings, lastAllocated, writers, poll string

	// In sql_shard.go.
	lock, awaitLock, reread, obstacles string
	locate, remove, removePublished    string
	read, list                         [scanKinds]string

	// In sql_failed.go.
	blocked, setAside, setAsideUnrecorded, unblock, sweep        string
	dueOfOthers, dueOfTopics, firstDue, undelivered              string
	fail, postpone, locateFailed, removeFailed, removeUnrecorded string

	// In sql_optional.go.
	leased, addLeases, removeLeases, renewLeases, expireLeases string
	lockScheduled, enqueueDue                                  string

	// In store_row_security.go.
	explainOutbox, explainFailed, explainScheduled, explainDelete string
}

func newStatements(c Config) statements {
	fill := placeholders(c).Replace
	s := statements{
		settings:      fill(settingsSQL),
		lastAllocated: fill(lastAllocatedSQL),
		writers:       fill(writersSQL),
		poll:          fill(pollSQL),

		lock:            fill(lockSQL),
		awaitLock:       fill(awaitLockSQL),
		reread:          fill(rereadSQL),
		obstacles:       fill(obstaclesSQL),
		locate:          fill(locateSQL),
		remove:          fill(removeSQL),
		removePublished: fill(removePublishedSQL),

		blocked:            fill(blockedSQL),
		setAside:           fill(setAsideSQL),
		setAsideUnrecorded: fill(setAsideUnrecordedSQL),
		unblock:            fill(unblockSQL),
		sweep:              fill(sweepSQL),
		dueOfOthers:        fill(dueOfOthersSQL),
		dueOfTopics:        fill(dueOfTopicsSQL),
		firstDue:           fill(firstDueSQL),
		undelivered:        fill(undeliveredSQL),
		fail:               fill(failSQL),
		postpone:           fill(postponeSQL),
		locateFailed:       fill(locateFailedSQL),
		removeFailed:       fill(removeFailedSQL),
		removeUnrecorded:   fill(removeUnrecordedSQL),

		leased:        fill(leasedSQL),
		addLeases:     fill(addLeasesSQL),
		removeLeases:  fill(removeLeasesSQL),
		renewLeases:   fill(renewLeasesSQL),
		expireLeases:  fill(expireLeasesSQL),
		lockScheduled: fill(lockScheduledSQL),
		enqueueDue:    fill(enqueueDueSQL),

		explainOutbox:    fill(explainOutboxSQL),
		explainFailed:    fill(explainFailedSQL),
		explainScheduled: fill(explainScheduledSQL),
		explainDelete:    fill(explainDeleteSQL),
	}
	for kind, source := range scanSources {
		s.read[kind] = fill(readSQL(source))
		s.list[kind] = fill(listSQL(source))
	}
	return s
}

// placeholders replaces the names in braces that the statements contain.
func placeholders(c Config) *strings.Replacer {
	name := func(table string) string { return pgtext.Table(c.Schema, table) }
	literal := func(table string) string { return pgtext.Literal(name(table)) }
	// The inbox of a local consumer has the durable record, so a lost delete only causes a duplicate that it skips.
	// A server that loses a lease has also ended the transaction of its handler.
	skipFlush := "true"
	if c.isLocal() {
		skipFlush = pgtx.WithoutFlushSQL
	}
	return strings.NewReplacer(
		"{skip flush}", skipFlush,
		"{outbox}", name("outbox"),
		"{outbox oid}", literal("outbox")+"::regclass",
		"{outbox index}", literal("outbox_topic"),
		"{sequence}", name("outbox_seq_seq"),
		"{sequence oid}", literal("outbox_seq_seq")+"::regclass",
		"{failed}", name("failed_messages"),
		"{failed oid}", literal("failed_messages")+"::regclass",
		"{failed index}", literal("failed_messages_topic"),
		"{processed}", name("processed_messages"),
		"{leases}", name("outbox_leases"),
		"{scheduled}", name("outbox_scheduled"),
		"{scheduled name}", literal("outbox_scheduled"),
		"{all shards}", "array(select generate_series(0, "+strconv.Itoa(shards-1)+")::int2)",
		"{lease}", "interval '"+leaseDuration.String()+"'",
		"{events}", strconv.Itoa(c.BatchSize),
		"{bytes}", strconv.Itoa(batchBytes),
		"{none}", strconv.FormatInt(emptyShard, 10),
		"{idle}", strconv.FormatInt(pgtext.Milliseconds(c.idleTimeout()), 10),
	)
}

// plannerSQL forces index scans until the end of the transaction, because a plan made while the
// table was empty would read the whole backlog for each batch.
const plannerSQL = `select set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
	set_config('enable_sort', 'off', true), set_config('jit', 'off', true), set_config('plan_cache_mode', 'force_generic_plan', true)`

// settingsSQL follows pgtx.BeginWrite. Its delete fails wherever else events could be published but never deleted.
const settingsSQL = `with writable as (delete from {outbox} where false)
` + plannerSQL + `, set_config('idle_in_transaction_session_timeout', '{idle}', true)`

// epochSQL changes with a failover, a restart, or a rewrite of the table or its sequence.
const epochSQL = `concat_ws(' ', extract(epoch from pg_postmaster_start_time()),
	pg_relation_filenode({outbox oid}), pg_relation_filenode({sequence oid}))`

const (
	selectState      = `select ` + epochSQL + `, last_value - (not is_called)::int`
	fromSequence     = ` from {sequence}`
	lastAllocatedSQL = selectState + fromSequence
)

// pollSQL looks for work; see store.poll for its columns. Each "order by" selects an index.
// Parameters: destination, subscriber, two arrays with a seq for each shard, the owner of leases, and the seqs of held events.
const pollSQL = selectState + `, ` + pgtx.WaitsSQL + `, ` + featuresSQL + `,
	current_setting('transaction_read_only')::bool or (select seqcache > 1 from pg_sequence where seqrelid = {sequence oid}),
	oldest.seqs,
	` + firstOfShard + ` and seq not in (select unnest($6::int8[]))` + ofEachShard + `$4::int8[]) with ordinality as shards (floor, n)),
	coalesce((select ` + failedrow.Due + ` from {failed} where subscriber_id = $2::text and ` + failedrow.Scheduled + `
		order by next_attempt_at limit 1), false),
	(select true from {failed} where subscriber_id = $2::text and ` + failedrow.Behind + `
		order by pg_catalog.sha256(message_key), sequence limit 1) is not null,
	` + anyScheduledSQL + `, ` + leasedShardsSQL + fromSequence + `,
	(select ` + firstOfShard + ofEachShard + `$3::int8[]) with ordinality as shards (floor, n)) as seqs offset 0) oldest`

// These select the lowest seq of each shard, from the positions in the array that follows them. Further conditions go between them.
// A shard whose position is emptyShard costs no lookup.
const (
	firstOfShard = `array(select coalesce((select seq from {outbox}
		where floor < {none} and shard = (n - 1)::int2 and destination = $1::text and seq >= floor`
	ofEachShard = ` order by seq limit 1), {none})
	from unnest(`
)

// prepared is the ID reported for any transaction that is prepared for two-phase commit.
const prepared = "prepared"

const writersSQL = `select array(select case when pid is null then '` + prepared + `' else virtualtransaction end
	from pg_locks where relation = {sequence oid} and mode <> 'AccessShareLock'
		and database = (select oid from pg_database where datname = current_database()))`
