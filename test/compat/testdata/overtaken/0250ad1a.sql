CREATE SCHEMA stored_format;
CREATE DOMAIN stored_format.message_id AS text COLLATE pg_catalog."C"
	CONSTRAINT message_id_check CHECK (((octet_length(VALUE) >= 1) AND (octet_length(VALUE) <= 512)));
CREATE DOMAIN stored_format.payload_hash AS bytea
	CONSTRAINT payload_hash_check CHECK ((octet_length(VALUE) = 16));
CREATE TYPE stored_format.request_state AS ENUM (
    'pending',
    'completed',
    'failed'
);
CREATE TYPE stored_format.step_state AS ENUM (
    'started',
    'unsent',
    'done',
    'refused',
    'undoing',
    'undone'
);
CREATE DOMAIN stored_format.subscriber_id AS text COLLATE pg_catalog."C"
	CONSTRAINT subscriber_id_check CHECK (((octet_length(VALUE) >= 1) AND (octet_length(VALUE) <= 255)));
CREATE FUNCTION stored_format.describe_failure() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
	new.error_pattern := coalesce(nullif(left(regexp_replace(regexp_replace(split_part(left(new.error, 500), chr(10), 1),
		'(constraint|relation|column|table) "([A-Za-z0-9_.]+)"', E'\\1 \\2', 'g'),
		'"[^"]*"|[A-Za-z0-9_.+-]*[0-9@][A-Za-z0-9_.+@-]*', '*', 'g'), 200), ''), '*');
	new.error_signature := coalesce(nullif(left(translate(replace(regexp_replace(regexp_replace(regexp_replace(split_part(left(new.error, 500), chr(10), 1),
		'(constraint|relation|column|table) "([A-Za-z0-9_.]+)"', E'\\1 \\2', 'g'),
		'(steps: "(?:[A-Za-z]+[-_/:. ])+)[^"]*[0-9@][^"]*"', E'\\1*"'),
		'(steps: "[0-9]?[^"0-9@]*[0-9]?"|SQLSTATE [0-9A-Z]{5}'
		|| '|(?:[Ss]tatus|[Cc]ode|"status"|"code"|HTTP(?:/[0-9.]+)?|http|[Ee]rror|returned|responded(?: with)?|answered|response)[ :=(]+[1-5][0-9][0-9][[:>:]]'
		|| '|[45][0-9][0-9] (?:Bad|Un[a-z]+|Payment|Forbidden|Not|Method|Request|Conflict|Gone|Precondition|Too|Internal|Service|Gateway))'
		|| '|"[^"]*"|[A-Za-z0-9_.+-]*[0-9@][A-Za-z0-9_.+@-]*', chr(1) || E'\\1' || chr(2), 'g'),
		chr(1) || chr(2), '*'), chr(1) || chr(2), ''), 200), ''), '*');
	if tg_op = 'UPDATE' and new.last_failed_at <> old.last_failed_at then
		new.stack := null;
		new.earlier_errors := (jsonb_build_array(jsonb_build_object(
			'attempt', old.attempts, 'at', old.last_failed_at, 'error', left(old.error, 1000)))
			|| coalesce(old.earlier_errors, '[]')) - 20;
	end if;
	return new;
end
$$;
CREATE FUNCTION stored_format.distribute_inbox() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
declare
	records regclass := (select typrelid from pg_type where oid = pg_typeof(null::"stored_format".processed_messages));
begin
	if to_regclass('pg_catalog.pg_dist_partition') is null then
		raise 'Citus is not installed in this database';
	end if;
	if exists (select from pg_dist_partition where logicalrelid = records) then
		return;
	end if;
	perform "stored_format".enable_citus();
	drop trigger two_phase on "stored_format".processed_messages;
	alter table "stored_format".failed_messages drop constraint if exists failed_messages_processed;
	alter table "stored_format".processed_messages alter processed_at set default "stored_format".two_phase_now();
	-- If the distribution column has a domain type, Citus sends a lookup by ID to the wrong shard.
	alter table "stored_format".processed_messages alter message_id type text collate "C";
	perform create_distributed_table(records, 'message_id', colocate_with => 'none');
	perform truncate_local_data_after_distributing_table(records);
end
$$;
CREATE FUNCTION stored_format.enable_citus() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
declare
	home regnamespace := (select typnamespace from pg_type where oid = pg_typeof(null::"stored_format".features));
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
	create table if not exists "stored_format".two_phase (id int);
	-- If a publication includes the table, PostgreSQL rejects a delete unless the table has a replica identity.
	if (select relreplident from pg_class where oid = marker::regclass) <> 'f' then
		alter table "stored_format".two_phase replica identity full;
	end if;
	if not exists (select from pg_dist_partition where logicalrelid = marker::regclass) then
		perform citus_add_local_table_to_metadata(marker);
	end if;
	create or replace function "stored_format".two_phase() returns trigger
	language plpgsql security definer set search_path = pg_catalog, pg_temp as $two_phase$
	begin
		delete from "stored_format".two_phase;
		return null;
	end
	$two_phase$;
	-- A distributed table cannot have the trigger, but its defaults are evaluated on the coordinator.
	create or replace function "stored_format".two_phase_now() returns timestamptz
	language plpgsql security definer set search_path = pg_catalog, pg_temp as $two_phase$
	begin
		if current_setting('two_phase.xid', true) is distinct from pg_current_xact_id()::text then
			delete from "stored_format".two_phase;
			perform set_config('two_phase.xid', pg_current_xact_id()::text, true);
		end if;
		return now();
	end
	$two_phase$;
	-- Conditional, because Citus fails to forward this statement if the schema's name needs quotes.
	if not has_function_privilege('public', marker || '_now()', 'execute') then
		grant execute on function "stored_format".two_phase_now() to public;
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
			alter table "stored_format".processed_messages alter processed_at set default "stored_format".two_phase_now();
		end if;
	end loop;
end
$_$;
CREATE TABLE stored_format.api_idempotency (
    tenant_id text NOT NULL COLLATE pg_catalog."C",
    operation text NOT NULL COLLATE pg_catalog."C",
    idempotency_key text NOT NULL COLLATE pg_catalog."C",
    request_hash bytea NOT NULL,
    state stored_format.request_state NOT NULL,
    status_code integer NOT NULL,
    response_headers jsonb,
    response_body bytea,
    location text,
    resource_type text,
    resource_id text,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    key_expires_at timestamp with time zone NOT NULL,
    rolled_back boolean
)
WITH (autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_vacuum_scale_factor='0.05');
CREATE TABLE stored_format.begun_attempts (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    attempts integer NOT NULL,
    runner text NOT NULL,
    begun_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE stored_format.checkpoints (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    group_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    topic_id text NOT NULL COLLATE pg_catalog."C",
    partition integer NOT NULL,
    series bigint DEFAULT 0 NOT NULL,
    next_offset bigint DEFAULT 0 NOT NULL,
    saved_at timestamp with time zone,
    rewind_state text DEFAULT ''::text NOT NULL,
    rewind_from bigint,
    rewind_note text,
    server text,
    compared_at timestamp with time zone,
    synchronous boolean,
    restored_at timestamp with time zone,
    gap_start bigint,
    gap_end bigint
)
WITH (fillfactor='20');
CREATE TABLE stored_format.discarded_messages (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    discarded_at timestamp with time zone DEFAULT now() NOT NULL,
    discard_reason text NOT NULL,
    reason text NOT NULL,
    error text NOT NULL,
    attempts integer NOT NULL,
    failed_at timestamp with time zone NOT NULL,
    last_failed_at timestamp with time zone NOT NULL,
    message_type text NOT NULL,
    topic text NOT NULL,
    message_key bytea,
    body bytea,
    header_keys bytea[] NOT NULL,
    header_values bytea[] NOT NULL,
    message_time timestamp with time zone,
    "position" text NOT NULL,
    properties jsonb,
    event_id text,
    event_lane bigint,
    stack text
);
CREATE TABLE stored_format.duplicate_ages (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    day date NOT NULL,
    up_to interval NOT NULL,
    duplicates bigint NOT NULL,
    oldest interval NOT NULL
)
WITH (fillfactor='70');
CREATE TABLE stored_format.entity_versions (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    entity text NOT NULL COLLATE pg_catalog."C",
    version bigint NOT NULL,
    skipped bigint DEFAULT 0 NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='90');
CREATE TABLE stored_format.failed_messages (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    reason text NOT NULL,
    error text NOT NULL,
    attempts integer NOT NULL,
    unfinished integer DEFAULT 0 NOT NULL,
    failed_at timestamp with time zone DEFAULT now() NOT NULL,
    last_failed_at timestamp with time zone DEFAULT now() NOT NULL,
    next_attempt_at timestamp with time zone,
    message_type text NOT NULL,
    topic text NOT NULL,
    message_key bytea,
    body bytea,
    header_keys bytea[] NOT NULL,
    header_values bytea[] NOT NULL,
    message_time timestamp with time zone,
    "position" text NOT NULL,
    sequence bigint NOT NULL,
    error_pattern text COLLATE pg_catalog."C",
    earlier_errors jsonb,
    properties jsonb,
    event_id text,
    event_lane bigint,
    stack text,
    error_signature text COLLATE pg_catalog."C",
    CONSTRAINT failed_messages_headers CHECK ((cardinality(header_keys) = cardinality(header_values))),
    CONSTRAINT failed_messages_times CHECK ((isfinite(failed_at) AND isfinite(last_failed_at) AND isfinite(next_attempt_at) AND isfinite(message_time)))
);
ALTER TABLE stored_format.failed_messages ALTER COLUMN sequence ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.failed_messages_sequence_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE stored_format.features (
    name text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    needs_release text,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE stored_format.horizons (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    horizon interval NOT NULL,
    first_run timestamp with time zone
);
CREATE TABLE stored_format.operator_actions (
    id bigint NOT NULL,
    acted_at timestamp with time zone DEFAULT now() NOT NULL,
    actor text NOT NULL,
    action text NOT NULL,
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    note text NOT NULL,
    replaced_body bytea,
    message_hashes bigint[]
);
ALTER TABLE stored_format.operator_actions ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.operator_actions_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE stored_format.outbox (
    seq bigint NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    shard smallint NOT NULL,
    destination text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL,
    aggregatetype text NOT NULL,
    aggregateid text,
    type text NOT NULL,
    payload bytea,
    tracingspancontext text,
    header_keys text[],
    header_values bytea[],
    CONSTRAINT outbox_shard CHECK (((shard >= 0) AND (shard < 16)))
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', vacuum_truncate='false');
CREATE TABLE stored_format.outbox_leases (
    destination text NOT NULL COLLATE pg_catalog."C",
    shard smallint NOT NULL,
    owner text NOT NULL COLLATE pg_catalog."C",
    call bigint NOT NULL,
    lanes bigint[] NOT NULL,
    expires_at timestamp with time zone NOT NULL
)
WITH (fillfactor='50', vacuum_truncate='false');
CREATE TABLE stored_format.outbox_scheduled (
    seq bigint NOT NULL,
    not_before timestamp with time zone NOT NULL,
    shard smallint NOT NULL,
    destination text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL,
    aggregatetype text NOT NULL,
    aggregateid text,
    type text NOT NULL,
    payload bytea,
    tracingspancontext text,
    header_keys text[],
    header_values bytea[],
    CONSTRAINT outbox_scheduled_shard CHECK (((shard >= 0) AND (shard < 16)))
)
WITH (autovacuum_vacuum_scale_factor='0.01', vacuum_truncate='false');
ALTER TABLE stored_format.outbox_scheduled ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.outbox_scheduled_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
ALTER TABLE stored_format.outbox ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.outbox_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE stored_format.pauses (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    reason text NOT NULL,
    actor text NOT NULL,
    paused_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE stored_format.periodic_jobs (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    written_until timestamp with time zone NOT NULL,
    catch_up interval NOT NULL,
    next_tick timestamp with time zone,
    skipped timestamp with time zone[],
    skipped_more boolean,
    warn_until timestamp with time zone
)
WITH (fillfactor='50', vacuum_truncate='false');
CREATE TABLE stored_format.processed_messages (
    subscriber_id stored_format.subscriber_id NOT NULL,
    message_id stored_format.message_id NOT NULL,
    processed_at timestamp with time zone DEFAULT now() NOT NULL,
    payload_hash stored_format.payload_hash
)
WITH (autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_vacuum_scale_factor='0.05');
CREATE TABLE stored_format.redeliveries (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    times bigint NOT NULL,
    last_at timestamp with time zone NOT NULL
);
CREATE TABLE stored_format.retention (
    kind text NOT NULL COLLATE pg_catalog."C",
    keep interval NOT NULL,
    deleted_before timestamp with time zone,
    cleaned_at timestamp with time zone,
    progress jsonb DEFAULT '{}'::jsonb NOT NULL,
    examined_until timestamp with time zone,
    clock_lag interval,
    clock_corrected_at timestamp with time zone,
    CONSTRAINT retention_keep_check CHECK ((keep > '00:00:00'::interval))
);
CREATE TABLE stored_format.schema_version (
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE stored_format.sent (
    id text,
    CONSTRAINT outage CHECK (false)
);
CREATE TABLE stored_format.step_uses (
    call_key text NOT NULL COLLATE pg_catalog."C",
    state text NOT NULL COLLATE pg_catalog."C",
    committed boolean NOT NULL,
    scope text COLLATE pg_catalog."C",
    scope_id text COLLATE pg_catalog."C",
    step text COLLATE pg_catalog."C"
)
WITH (vacuum_truncate='false');
ALTER TABLE ONLY stored_format.step_uses REPLICA IDENTITY FULL;
CREATE TABLE stored_format.steps (
    scope text NOT NULL COLLATE pg_catalog."C",
    scope_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    state stored_format.step_state NOT NULL,
    call_key text NOT NULL,
    input_hash bytea,
    result bytea,
    error text,
    revision bigint NOT NULL,
    started_at timestamp with time zone,
    busy_until timestamp with time zone,
    finished_at timestamp with time zone,
    expires_at timestamp with time zone,
    input_fingerprint bytea,
    operation_id uuid,
    origin_name text COLLATE pg_catalog."C",
    origin_id text COLLATE pg_catalog."C",
    origin_tenant text COLLATE pg_catalog."C",
    origin_expires_at timestamp with time zone,
    used_by jsonb
);
CREATE TABLE stored_format.ticks (
    at timestamp with time zone,
    CONSTRAINT bug CHECK ((at <> '2027-01-09 18:11:04+00'::timestamp with time zone))
);
CREATE TABLE stored_format.timeline (
    id bigint NOT NULL,
    recorded_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    kind text NOT NULL,
    name text NOT NULL,
    terms integer[] NOT NULL,
    entries json NOT NULL
)
WITH (toast_tuple_target='8160', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_vacuum_scale_factor='0.05');
ALTER TABLE ONLY stored_format.timeline ALTER COLUMN terms SET STORAGE EXTERNAL;
ALTER TABLE ONLY stored_format.timeline ALTER COLUMN entries SET STORAGE EXTERNAL;
ALTER TABLE stored_format.timeline ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.timeline_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE stored_format.webhook_deliveries (
    source text NOT NULL COLLATE pg_catalog."C",
    seq bigint NOT NULL,
    received_at timestamp with time zone DEFAULT now() NOT NULL,
    message_time timestamp with time zone NOT NULL,
    message_id text NOT NULL COLLATE pg_catalog."C",
    message_type text NOT NULL,
    message_key bytea,
    header_keys bytea[] NOT NULL,
    header_values bytea[] NOT NULL,
    body bytea NOT NULL
)
WITH (toast_tuple_target='8160', vacuum_truncate='false', autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000');
ALTER TABLE stored_format.webhook_deliveries ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.webhook_deliveries_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE stored_format.webhook_leases (
    source text NOT NULL COLLATE pg_catalog."C",
    owner text NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    fetched_seq bigint DEFAULT 0 NOT NULL
);
CREATE TABLE stored_format.webhook_receipts (
    source text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    payload_hash bytea NOT NULL,
    received_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_vacuum_scale_factor='0.05');
CREATE TABLE stored_format.worker_activity (
    minute timestamp with time zone NOT NULL,
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    handled bigint NOT NULL,
    failed bigint NOT NULL,
    partition_lag_seconds double precision NOT NULL,
    queue_lag bigint NOT NULL,
    delay_seconds double precision
)
WITH (fillfactor='70', vacuum_truncate='false');
CREATE TABLE stored_format.workers (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL,
    host text NOT NULL,
    pid integer NOT NULL,
    version text NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL,
    state text NOT NULL,
    report jsonb NOT NULL
)
WITH (fillfactor='50', vacuum_truncate='false');
INSERT INTO stored_format.failed_messages OVERRIDING SYSTEM VALUE VALUES
	('jobs', 'record-2027-01-09T18:11:04Z', 'failed', 'ERROR: new row for relation "ticks" violates check constraint "bug" (SQLSTATE 23514)', 3, 0, '2027-01-09 18:11:04.442831+00', '2027-01-09 18:11:04.442831+00', '2027-01-09 18:12:00.71067+00', '', 'record', '\x7265636f7264', '\x7b224174223a22323032372d30312d30395431383a31313a30345a227d', '{}', '{}', '2027-01-09 18:11:04.120332+00', 'ackafter.outbox/jobs #7', 1, 'ERROR: new row for relation ticks violates check constraint bug (SQLSTATE *)', NULL, NULL, NULL, NULL, NULL, 'ERROR: new row for relation ticks violates check constraint bug (SQLSTATE 23514)');
INSERT INTO stored_format.features VALUES
	('features', 1, NULL, '2027-01-09 18:10:56.235887+00'),
	('operators', 1, NULL, '2027-01-09 18:10:56.299998+00'),
	('properties', 1, NULL, '2027-01-09 18:10:56.352288+00'),
	('webhooks', 1, NULL, '2027-01-09 18:10:56.368393+00'),
	('retention', 1, NULL, '2027-01-09 18:10:56.431892+00'),
	('duplicates', 1, NULL, '2027-01-09 18:10:56.463872+00'),
	('outbox', 1, NULL, '2027-01-09 18:10:56.51598+00'),
	('idempotency', 1, NULL, '2027-01-09 18:10:56.572601+00'),
	('steps', 1, NULL, '2027-01-09 18:10:56.620511+00'),
	('steps_fingerprint', 1, NULL, '2027-01-09 18:10:56.667427+00'),
	('outbox_leases', 1, NULL, '2027-01-09 18:10:56.710135+00'),
	('outbox_scheduled', 1, NULL, '2027-01-09 18:10:56.74277+00'),
	('timeline', 1, NULL, '2027-01-09 18:10:56.776389+00'),
	('diagnostics', 1, NULL, '2027-01-09 18:10:56.828275+00'),
	('steps_origin', 1, NULL, '2027-01-09 18:10:56.861985+00'),
	('entity_versions', 1, NULL, '2027-01-09 18:10:56.89428+00'),
	('citus', 1, NULL, '2027-01-09 18:10:56.939886+00'),
	('retention_progress', 1, NULL, '2027-01-09 18:10:56.976181+00'),
	('retention_clock', 1, NULL, '2027-01-09 18:10:57.011875+00'),
	('steps_users', 1, NULL, '2027-01-09 18:10:57.041934+00'),
	('checkpoints', 1, NULL, '2027-01-09 18:10:57.077413+00'),
	('outbox_cancel', 1, NULL, '2027-01-09 18:10:57.144873+00'),
	('workers', 1, NULL, '2027-01-09 18:10:57.207297+00'),
	('first_run', 1, NULL, '2027-01-09 18:10:57.278979+00'),
	('outbox_topics', 1, NULL, '2027-01-09 18:10:57.306689+00'),
	('failed_topics', 1, NULL, '2027-01-09 18:10:57.339536+00'),
	('citus_reschedule', 1, NULL, '2027-01-09 18:10:57.366451+00'),
	('citus_publication', 1, NULL, '2027-01-09 18:10:57.396486+00'),
	('replays', 1, NULL, '2027-01-09 18:10:57.419098+00'),
	('steps_uses', 1, NULL, '2027-01-09 18:10:57.444342+00'),
	('worker_delay', 1, NULL, '2027-01-09 18:10:57.479937+00'),
	('periodic_jobs', 1, NULL, '2027-01-09 18:10:57.502031+00'),
	('periodic_status', 1, NULL, '2027-01-09 18:10:57.531645+00');
INSERT INTO stored_format.horizons VALUES
	('jobs', '23:59:59', '2027-01-09 18:10:57.826636+00');
INSERT INTO stored_format.operator_actions OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-09 18:10:57.677506+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox: forever -> 1d', NULL, NULL),
	(2, '2027-01-09 18:10:57.677506+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/jobs: forever -> 1d', NULL, NULL),
	(3, '2027-01-09 18:10:57.677506+00', 'postgres', 'retention', '', '', 'subscriber:jobs: forever -> 1d', NULL, NULL);
INSERT INTO stored_format.outbox OVERRIDING SYSTEM VALUE VALUES
	(2, '2027-01-09 18:10:58.224742+00', 4, '', '425559b3-8cb8-894c-8c90-b9a5175dde05', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(4, '2027-01-09 18:10:59.337453+00', 10, '', 'bcc52649-9360-8e0b-b88f-aa75eaf7d62b', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(6, '2027-01-09 18:11:00.136468+00', 6, '', '21b9c49b-d4d1-8c31-b107-a993411bbef3', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(8, '2027-01-09 18:11:01.316232+00', 1, '', '80dc8abb-a8ac-8c53-94a9-ce6db9fb16ba', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(10, '2027-01-09 18:11:02.372048+00', 9, '', '2d4705b5-84e6-8da8-a2be-0226839ecda4', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(12, '2027-01-09 18:11:03.324061+00', 0, '', '6a2359a1-03c7-858f-8e27-8776bcac1726', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(15, '2027-01-09 18:11:05.209911+00', 2, '', '5988336f-2ef3-8f64-be59-f414dba34836', 'ticks', NULL, '', NULL, NULL, NULL, NULL),
	(17, '2027-01-09 18:11:06.236329+00', 10, '', '480ad35a-701e-8b6e-96a6-f854996f93a1', 'ticks', NULL, '', NULL, NULL, NULL, NULL);
INSERT INTO stored_format.periodic_jobs VALUES
	('jobs', 'record', '2027-01-09 18:11:06+00', '01:00:00', '2027-01-09 18:11:07+00', '{}', NULL, NULL);
INSERT INTO stored_format.processed_messages VALUES
	('jobs', 'record-2027-01-09T18:10:58Z', '2027-01-09 18:10:58.224742+00', '\xd989bc8cb1faea561a42dc2d8b82f2e5'),
	('jobs', 'record-2027-01-09T18:10:59Z', '2027-01-09 18:10:59.337453+00', '\xdbd784b331c6a5f68792a26c3e9615f7'),
	('jobs', 'record-2027-01-09T18:11:00Z', '2027-01-09 18:11:00.136468+00', '\xd72486ce0a406907a1883f136c1feeef'),
	('jobs', 'record-2027-01-09T18:11:01Z', '2027-01-09 18:11:01.316232+00', '\xabf30a817259d1b2a8559acbb12c6303'),
	('jobs', 'record-2027-01-09T18:11:02Z', '2027-01-09 18:11:02.372048+00', '\x1837675445e901ecfa158be73620bb70'),
	('jobs', 'record-2027-01-09T18:11:03Z', '2027-01-09 18:11:03.324061+00', '\x9a99413e824fcebc1df4101742c6b9bf'),
	('jobs', 'record-2027-01-09T18:11:04Z', '2027-01-09 18:11:04.43919+00', '\xd448fee9d701ad505bc570c8d6151272'),
	('jobs', 'record-2027-01-09T18:11:05Z', '2027-01-09 18:11:05.209911+00', '\xb4fe385dec4257c7b1f7befa973c251b'),
	('jobs', 'record-2027-01-09T18:11:06Z', '2027-01-09 18:11:06.236329+00', '\xc7eae955fee471309ebcf9b7807cab1c');
INSERT INTO stored_format.retention VALUES
	('subscriber:ackafter.outbox', '24:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/jobs', '24:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:jobs', '24:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('processed', '1752000:00:00', NULL, '2027-01-09 18:10:58.912931+00', '{}', '2027-01-09 18:10:58.039526+00', NULL, NULL);
INSERT INTO stored_format.schema_version VALUES
	(1, '2027-01-09 18:10:55.988121+00'),
	(2, '2027-01-09 18:10:56.082397+00');
INSERT INTO stored_format.ticks VALUES
	('2027-01-09 18:10:58+00'),
	('2027-01-09 18:10:59+00'),
	('2027-01-09 18:11:00+00'),
	('2027-01-09 18:11:01+00'),
	('2027-01-09 18:11:02+00'),
	('2027-01-09 18:11:03+00'),
	('2027-01-09 18:11:05+00'),
	('2027-01-09 18:11:06+00');
INSERT INTO stored_format.worker_activity VALUES
	('2027-01-09 18:10:00+00', 'ackafter.outbox', 0, 0, 0, 0, NULL),
	('2027-01-09 18:10:00+00', 'jobs', 4, 0, 0, 0, NULL),
	('2027-01-09 18:10:00+00', 'ackafter.outbox/jobs', 4, 0, 0, 0, NULL);
INSERT INTO stored_format.workers VALUES
	('jobs', 'JJAD5ENKKZJNNIKHTLR2L2A4U2', 'runner', 'vm', 27293, '', '2027-01-09 18:10:57.998342+00', '2027-01-09 18:11:05.737097+00', 'running', '{"rate": 0.9045582370752316, "state": "running", "failed": 1, "handled": 7, "outflow": {"seconds": 7.73858411}, "streams": ["ackafter.outbox/jobs"], "last_error": "ERROR: new row for relation \"ticks\" violates check constraint \"bug\" (SQLSTATE 23514)", "next_seconds": 6, "stream_count": 1, "recent_failed": 1, "state_seconds": 7.685361631, "subscriptions": ["local destination \"jobs\""], "recent_handled": 7, "succeeded_seconds": 0}'),
	('ackafter.outbox', 'SSQQJSSPJDAH3WQFJXS5W3PP22', 'dispatcher', 'vm', 27293, '', '2027-01-09 18:10:57.877824+00', '2027-01-09 18:11:05.742881+00', 'paused', '{"rate": 0, "state": "paused", "failed": 0, "reason": "outage: ERROR: new row for relation \"sent\" violates check constraint \"outage\" (SQLSTATE 23514)", "handled": 0, "outflow": {"seconds": 7.869006316}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 7.461227787, "recent_handled": 0}'),
	('ackafter.outbox/jobs', 'MGCFKXUVLSXWOLFIVYYQDTW6J4', 'dispatcher', 'vm', 27293, '', '2027-01-09 18:10:57.872326+00', '2027-01-09 18:11:05.7439+00', 'running', '{"rate": 1.0139945696228085, "state": "running", "failed": 0, "handled": 8, "outflow": {"seconds": 7.889588603}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 7.798907746, "recent_handled": 8, "succeeded_seconds": 0}');
SELECT pg_catalog.setval('stored_format.failed_messages_sequence_seq', 1, true);
SELECT pg_catalog.setval('stored_format.operator_actions_id_seq', 3, true);
SELECT pg_catalog.setval('stored_format.outbox_scheduled_seq_seq', 9, true);
SELECT pg_catalog.setval('stored_format.outbox_seq_seq', 17, true);
SELECT pg_catalog.setval('stored_format.timeline_id_seq', 1, false);
SELECT pg_catalog.setval('stored_format.webhook_deliveries_seq_seq', 1, false);
ALTER TABLE ONLY stored_format.api_idempotency
    ADD CONSTRAINT api_idempotency_pkey PRIMARY KEY (tenant_id, operation, idempotency_key);
ALTER TABLE ONLY stored_format.begun_attempts
    ADD CONSTRAINT begun_attempts_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.checkpoints
    ADD CONSTRAINT checkpoints_pkey PRIMARY KEY (subscriber_id, group_id, topic, topic_id, partition);
ALTER TABLE ONLY stored_format.discarded_messages
    ADD CONSTRAINT discarded_messages_pkey PRIMARY KEY (subscriber_id, message_id, discarded_at);
ALTER TABLE ONLY stored_format.duplicate_ages
    ADD CONSTRAINT duplicate_ages_pkey PRIMARY KEY (subscriber_id, day, up_to);
ALTER TABLE ONLY stored_format.entity_versions
    ADD CONSTRAINT entity_versions_pkey PRIMARY KEY (subscriber_id, entity);
ALTER TABLE ONLY stored_format.failed_messages
    ADD CONSTRAINT failed_messages_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.features
    ADD CONSTRAINT features_pkey PRIMARY KEY (name, version);
ALTER TABLE ONLY stored_format.horizons
    ADD CONSTRAINT horizons_pkey PRIMARY KEY (subscriber_id);
ALTER TABLE ONLY stored_format.operator_actions
    ADD CONSTRAINT operator_actions_pkey PRIMARY KEY (id);
ALTER TABLE ONLY stored_format.outbox_leases
    ADD CONSTRAINT outbox_leases_pkey PRIMARY KEY (destination, shard, owner, call);
ALTER TABLE ONLY stored_format.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (shard, destination, seq);
ALTER TABLE ONLY stored_format.outbox_scheduled
    ADD CONSTRAINT outbox_scheduled_pkey PRIMARY KEY (destination, not_before, seq);
ALTER TABLE ONLY stored_format.pauses
    ADD CONSTRAINT pauses_pkey PRIMARY KEY (subscriber_id, topic);
ALTER TABLE ONLY stored_format.periodic_jobs
    ADD CONSTRAINT periodic_jobs_pkey PRIMARY KEY (subscriber_id, name);
ALTER TABLE ONLY stored_format.processed_messages
    ADD CONSTRAINT processed_messages_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.redeliveries
    ADD CONSTRAINT redeliveries_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.retention
    ADD CONSTRAINT retention_pkey PRIMARY KEY (kind);
ALTER TABLE ONLY stored_format.schema_version
    ADD CONSTRAINT schema_version_pkey PRIMARY KEY (version);
ALTER TABLE ONLY stored_format.steps
    ADD CONSTRAINT steps_pkey PRIMARY KEY (scope, scope_id, step);
ALTER TABLE ONLY stored_format.timeline
    ADD CONSTRAINT timeline_pkey PRIMARY KEY (id);
ALTER TABLE ONLY stored_format.webhook_deliveries
    ADD CONSTRAINT webhook_deliveries_pkey PRIMARY KEY (source, seq);
ALTER TABLE ONLY stored_format.webhook_leases
    ADD CONSTRAINT webhook_leases_pkey PRIMARY KEY (source);
ALTER TABLE ONLY stored_format.webhook_receipts
    ADD CONSTRAINT webhook_receipts_pkey PRIMARY KEY (source, message_id, payload_hash);
ALTER TABLE ONLY stored_format.worker_activity
    ADD CONSTRAINT worker_activity_pkey PRIMARY KEY (minute, subscriber_id);
ALTER TABLE ONLY stored_format.workers
    ADD CONSTRAINT workers_pkey PRIMARY KEY (subscriber_id, id);
CREATE INDEX api_idempotency_pending ON stored_format.api_idempotency USING btree (created_at) WHERE (state = 'pending'::stored_format.request_state);
CREATE INDEX failed_messages_age ON stored_format.failed_messages USING btree (failed_at, subscriber_id, message_id);
CREATE INDEX failed_messages_behind ON stored_format.failed_messages USING btree (subscriber_id, sha256(message_key), sequence) WHERE (reason = 'behind'::text);
CREATE INDEX failed_messages_due ON stored_format.failed_messages USING btree (subscriber_id, next_attempt_at) WHERE (next_attempt_at IS NOT NULL);
CREATE INDEX failed_messages_lane ON stored_format.failed_messages USING btree (subscriber_id, event_lane, sequence) WHERE ((event_lane IS NOT NULL) AND ((next_attempt_at IS NOT NULL) OR (reason = 'behind'::text)));
CREATE INDEX failed_messages_newest ON stored_format.failed_messages USING btree (((sequence - 0)));
CREATE INDEX failed_messages_order ON stored_format.failed_messages USING btree (subscriber_id, sha256(message_key), sequence) WHERE (message_key IS NOT NULL);
CREATE INDEX failed_messages_pattern ON stored_format.failed_messages USING btree (error_pattern, subscriber_id, reason, failed_at) INCLUDE (next_attempt_at);
CREATE INDEX failed_messages_reason ON stored_format.failed_messages USING btree (subscriber_id, reason, failed_at, message_id) INCLUDE (next_attempt_at);
CREATE INDEX failed_messages_signature ON stored_format.failed_messages USING btree (error_signature, subscriber_id, reason, failed_at) INCLUDE (next_attempt_at);
CREATE INDEX failed_messages_subscriber ON stored_format.failed_messages USING btree (subscriber_id, failed_at, message_id);
CREATE INDEX failed_messages_topic ON stored_format.failed_messages USING btree (hashtextextended(subscriber_id, (0)::bigint), hashtextextended(topic, (0)::bigint), next_attempt_at) WHERE ((next_attempt_at IS NOT NULL) AND (event_id IS NOT NULL));
CREATE INDEX operator_actions_hashes ON stored_format.operator_actions USING gin (message_hashes) WHERE (message_hashes IS NOT NULL);
CREATE INDEX operator_actions_message ON stored_format.operator_actions USING btree (message_id, subscriber_id, id);
CREATE INDEX outbox_scheduled_id ON stored_format.outbox_scheduled USING btree (id);
CREATE INDEX outbox_topic ON stored_format.outbox USING btree (hashtextextended(destination, (shard)::bigint), hashtextextended(aggregatetype, (0)::bigint), ((seq - 0)));
CREATE INDEX step_uses_key ON stored_format.step_uses USING btree (call_key);
CREATE INDEX steps_open ON stored_format.steps USING btree (started_at) WHERE (finished_at IS NULL);
CREATE INDEX steps_operation ON stored_format.steps USING btree (operation_id) WHERE (operation_id IS NOT NULL);
CREATE INDEX steps_origin ON stored_format.steps USING btree (lower(origin_id)) WHERE (origin_id IS NOT NULL);
CREATE INDEX steps_used_by ON stored_format.steps USING gin (used_by jsonb_path_ops) WHERE (used_by IS NOT NULL);
CREATE INDEX timeline_terms ON stored_format.timeline USING gin (terms);
CREATE TRIGGER describe_failure BEFORE INSERT OR UPDATE OF error ON stored_format.failed_messages FOR EACH ROW EXECUTE FUNCTION stored_format.describe_failure();
ALTER TABLE ONLY stored_format.failed_messages
    ADD CONSTRAINT failed_messages_processed FOREIGN KEY (subscriber_id, message_id) REFERENCES stored_format.processed_messages(subscriber_id, message_id);
GRANT SELECT ON TABLE stored_format.features TO PUBLIC;
GRANT SELECT ON TABLE stored_format.pauses TO PUBLIC;
GRANT SELECT ON TABLE stored_format.periodic_jobs TO PUBLIC;
GRANT SELECT ON TABLE stored_format.retention TO PUBLIC;
