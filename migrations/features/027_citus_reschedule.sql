-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

-- This version of enable_citus also covers updates of outbox_scheduled, and gives two_phase a replica identity.
-- It locks many tables, so this file and citus_publication each correct one table of an existing setup instead.
-- +goose StatementBegin
create or replace function ackafter.enable_citus() returns void
language plpgsql set search_path = pg_catalog, pg_temp as $enable_citus$
declare
	home regnamespace := (select typnamespace from pg_type where oid = pg_typeof(null::ackafter.features));
	marker text := format('%s.two_phase', home);
	t record;
begin
	if to_regclass('pg_catalog.pg_dist_partition') is null then
		return;
	end if;
	if (select min(groupid) from pg_dist_node) > 0 then
		raise warning 'two-phase commit is not set up: call citus_set_coordinator_host, then %.enable_citus', home;
		return;
	end if;
	set local citus.multi_shard_modify_mode = 'sequential';
	create table if not exists ackafter.two_phase (id int);
	-- If a publication includes the table, PostgreSQL rejects a delete unless the table has a replica identity.
	if (select relreplident from pg_class where oid = marker::regclass) <> 'f' then
		alter table ackafter.two_phase replica identity full;
	end if;
	if not exists (select from pg_dist_partition where logicalrelid = marker::regclass) then
		perform citus_add_local_table_to_metadata(marker);
	end if;
	create or replace function ackafter.two_phase() returns trigger
	language plpgsql security definer set search_path = pg_catalog, pg_temp as $two_phase$
	begin
		delete from ackafter.two_phase;
		return null;
	end
	$two_phase$;
	-- A distributed table cannot have the trigger, but its defaults are evaluated on the coordinator.
	create or replace function ackafter.two_phase_now() returns timestamptz
	language plpgsql security definer set search_path = pg_catalog, pg_temp as $two_phase$
	begin
		if current_setting('two_phase.xid', true) is distinct from pg_current_xact_id()::text then
			delete from ackafter.two_phase;
			perform set_config('two_phase.xid', pg_current_xact_id()::text, true);
		end if;
		return now();
	end
	$two_phase$;
	-- Conditional, because Citus fails to forward this statement if the schema's name needs quotes.
	if not has_function_privilege('public', marker || '_now()', 'execute') then
		grant execute on function ackafter.two_phase_now() to public;
	end if;

	for t in select oid::regclass as name, relname, events, oid in (select logicalrelid from pg_dist_partition) as managed
		from pg_class join (values ('processed_messages', 'insert'), ('failed_messages', 'insert or delete'),
			('outbox', 'insert'), ('outbox_scheduled', 'insert or update or delete'), ('api_idempotency', 'insert or update'),
			('timeline', 'insert'), ('entity_versions', 'insert')) as written (relname, events) using (relname)
		where relnamespace = home
	loop
		if not t.managed then
			execute format('drop trigger if exists two_phase on %s', t.name);
			execute format('create trigger two_phase before %s on %s for each statement execute function %s()', t.events, t.name, marker);
		elsif t.relname = 'processed_messages' then
			alter table ackafter.processed_messages alter processed_at set default ackafter.two_phase_now();
		end if;
	end loop;
end
$enable_citus$;
-- +goose StatementEnd

-- +goose StatementBegin
do $reschedule$ begin
	perform from pg_catalog.pg_trigger join pg_catalog.pg_type on typrelid operator(pg_catalog.=) tgrelid
	where pg_type.oid operator(pg_catalog.=) pg_catalog.pg_typeof(null::ackafter.outbox_scheduled)::pg_catalog.oid
		and tgname operator(pg_catalog.=) 'two_phase';
	if found then
		drop trigger two_phase on ackafter.outbox_scheduled;
		create trigger two_phase before insert or update or delete on ackafter.outbox_scheduled
			for each statement execute function ackafter.two_phase();
	end if;
end $reschedule$;
-- +goose StatementEnd

insert into ackafter.features (name, version) values ('citus_reschedule', 1);

---- create above / drop below ----

-- +goose Down

-- The corrections stay, because every release works with them.
delete from ackafter.features where name operator(pg_catalog.=) 'citus_reschedule';
