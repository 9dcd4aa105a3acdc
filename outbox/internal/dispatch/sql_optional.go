package dispatch

import (
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/restore/replay"
)

// featuresSQL returns the fields of features. It is part of every poll, so that a new policy or a
// finished index takes effect without a restart.
const featuresSQL = `row_security_active({outbox oid}) or row_security_active({failed oid}) or row_security_active({scheduled name}::regclass),
	(select count(*) = 2 from pg_index where indexrelid in (to_regclass({outbox index}), to_regclass({failed index})) and indisvalid)`

// leasedSQL returns the lanes that other dispatchers are publishing. Parameters: shard, destination, owner.
// Two ranges of the primary key replace "<>", which would fetch the row of each own call.
const leasedSQL = `select array(` + leasedLanes + `owner < $3::text
	union all ` + leasedLanes + `owner > $3::text)`

const leasedLanes = `select unnest(lanes) from {leases} where shard = $1::int2 and destination = $2::text and expires_at > now() and `

// leasedShardsSQL is a column of pollSQL. It lists the shards that have no more rows than other dispatchers have leased, and so
// none for this one. It reads only a few leases, which bounds its cost and can only leave a shard out.
const leasedShardsSQL = `array(select (n - 1)::int2 from unnest(oldest.seqs) with ordinality first (floor, n)
	where (select (select true from {outbox} where shard = (n - 1)::int2 and destination = $1::text and seq >= floor
			order by seq limit 1 offset events) is null
		from (select sum(cardinality(lanes)) as events from (select lanes, owner, expires_at from {leases}
				where floor < {none} and destination = $1::text and shard = (n - 1)::int2 limit 8) few
			where owner <> $5::text and expires_at > now()) leased
		where events > 0))`

// addLeasesSQL leases the lanes of detached calls. Parameters: shard, destination, owner, and parallel
// arrays of calls and lanes.
const addLeasesSQL = `insert into {leases} (shard, destination, owner, call, lanes, expires_at)
select $1::int2, $2::text, $3::text, call, array_agg(lane), clock_timestamp() + {lease}
from unnest($4::int8[], $5::int8[]) leased (call, lane) where {skip flush} group by call`

// removeLeasesSQL ends leases. Parameters: shard, destination, owner, calls.
const removeLeasesSQL = `delete from {leases} where ctid = any (array(select (select ctid from {leases}
		where shard = $1::int2 and destination = $2::text and owner = $3::text and call = ended)
	from unnest($4::int8[]) ended))`

// renewLeasesSQL extends the leases of running calls. It leaves young leases alone, so that most
// calls never cost an update. "is true" prevents a join, which could scan all leases once per call.
// Parameters: destination, owner, calls.
const renewLeasesSQL = `update {leases} set expires_at = now() + {lease} where ctid = any (array(select ctid from {leases}
	where destination = $1::text and owner = $2::text and (call in (select unnest($3::int8[]))) is true
		and expires_at not between now() + {lease} * 0.7 and clock_timestamp() + {lease}
	for update skip locked))`

// expireLeasesSQL deletes the leases of crashed dispatchers. Parameter: destination.
const expireLeasesSQL = `delete from {leases} where ctid = any (array(select ctid from {leases}
	where destination = $1::text and expires_at < now() for update skip locked))`

// anyScheduledSQL is true if a scheduled event of destination $1 is due.
const anyScheduledSQL = `coalesce((select not_before <= now() from {scheduled} where destination = $1::text order by not_before limit 1), false)`

// lockScheduledSQL lets one process at a time move events, which keeps their order. The transaction
// ID is for changingSQL. The lock timeout is below the default deadlock_timeout, so that the
// application's transaction is never aborted in favor of this one. Parameter: lock.
const lockScheduledSQL = `select set_config('ackafter.scheduled_locked',
		pg_try_advisory_xact_lock({scheduled name}::regclass::oid::int4, $1::int4)::text, true),
	pg_current_xact_id(), set_config('lock_timeout', '100ms', true)`

// changingSQL is true for a row that an open transaction has deleted, updated or locked. It replaces
// "for update skip locked", which requires the update privilege. It misses transactions that are
// younger than the current one, and shared locks, so the caller also needs a lock timeout.
const changingSQL = `case when xmax = '0' or age(xmax) <= 0 then false
	else pg_xact_status(greatest(pg_current_xact_id()::text::int8 - age(xmax), 3)::text::xid8) is not distinct from 'in progress' end`

const eventColumns = `shard, destination, id, aggregatetype, aggregateid, type, payload, tracingspancontext`

// enqueueDueSQL moves due events to the outbox. It skips an event that is being canceled or
// rescheduled, and the other events of its key, which would overtake it after a rollback. The delete
// checks not_before again, because after a wait it may see a rescheduled version of the row. Events
// get a new created_at, because receivers may reject old messages. One that was due before a restore
// gets the header replay.Header, with that time. Parameters: destination, time of the restore, whether
// to add brokerlink.FiredHeader, keys whose events wait.
const enqueueDueSQL = `with free as (select ctid, not_before, seq, aggregatetype, aggregateid from {scheduled}
	where current_setting('ackafter.scheduled_locked')::bool and destination = $1::text and not_before <= now()
		and (convert_to(aggregateid, 'UTF8') in (select unnest($4::bytea[]))) is not true
		and not ` + changingSQL + `
	order by not_before, seq limit {events}),
last as (select max(not_before) as not_before, max(seq) as seq from free where not_before = (select max(not_before) from free)),
skipped as (select aggregatetype, aggregateid from {scheduled}
	where destination = $1::text and (not_before, seq) < ((select not_before from last), (select seq from last))
		and aggregateid is not null and seq not in (select seq from free)),
due as (delete from {scheduled}
	where ctid = any (array(select ctid from free where aggregateid is null or (aggregatetype, aggregateid) not in (table skipped)))
		and (not_before <= now()) is true
	returning *)
insert into {outbox} (` + eventColumns + `, header_keys, header_values)
select ` + eventColumns + `, header_keys || names, header_values || times
from due, lateral (select array_agg(name) as names, array_agg(convert_to(to_json(moment) #>> '{}', 'UTF8')) as times
	from (values ('` + replay.Header + `', not_before, not_before < $2::timestamptz and ('` + replay.Header + `' = any (header_keys)) is not true),
		('` + brokerlink.FiredHeader + `', now(), $3::bool)) header (name, moment, wanted)
	where wanted) added
order by not_before, seq`
