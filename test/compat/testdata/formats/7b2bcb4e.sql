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
	if strpos(new.error, 'the message may have run before the database was restored') > 0 then
		new.lost_call := true;
	end if;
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
    gap_end bigint,
    recovery_open boolean,
    copied_at timestamp with time zone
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
    lost_call boolean,
    released_until timestamp with time zone,
    ahead_of timestamp with time zone,
    ahead_failures integer DEFAULT 0 NOT NULL,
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
    message_hashes bigint[],
    edited_body bytea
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
    paused_at timestamp with time zone DEFAULT now() NOT NULL,
    for_recovery boolean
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
    used_by jsonb,
    released_by text,
    released_until timestamp with time zone
);
CREATE TABLE stored_format.ticks (
    at timestamp with time zone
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
INSERT INTO stored_format.api_idempotency VALUES
	('shop', 'pay', 'created', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'completed', 201, '{"Location": ["/payments/created"]}', '\x6372656174656400ff', '/payments/created', NULL, NULL, '2027-01-10 03:16:03.300617+00', '2027-01-13 03:16:03.300617+00', '2027-04-10 03:16:03.300617+00', NULL),
	('shop', 'pay', 'declined', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'failed', 402, '{"Location": ["/payments/declined"]}', '\x6465636c696e656400ff', '/payments/declined', NULL, NULL, '2027-01-10 03:16:03.301675+00', '2027-01-13 03:16:03.301675+00', '2027-04-10 03:16:03.301675+00', true),
	('shop', 'pay', 'pending', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'pending', 202, '{"Location": ["/payments/pending"]}', '\x70656e64696e6700ff', '/payments/pending', NULL, NULL, '2027-01-10 03:16:03.302121+00', '2027-01-13 03:16:03.302121+00', '2027-04-10 03:16:03.302121+00', false);
INSERT INTO stored_format.checkpoints VALUES
	('kafka', 'ackafter-test-XA45VEWRV4OOCN2WC7SHPUXAHJ', 'ackafter-test-LKFKC75PE4QK2L22CYCXDD4DR2', '2c1wDprJT9q_vMx9zI-5kg', 0, 1799550970067705, 2, '2027-01-10 03:16:10.086852+00', '', NULL, NULL, '1799550890109024 base/5/16921', '2027-01-10 03:16:10.045812+00', false, NULL, NULL, NULL, NULL, NULL),
	('kafka', 'ackafter-test-XA45VEWRV4OOCN2WC7SHPUXAHJ', 'ackafter-test-LKFKC75PE4QK2L22CYCXDD4DR2', '2c1wDprJT9q_vMx9zI-5kg', 1, 1799550970049791, 1, '2027-01-10 03:16:10.086852+00', '', NULL, NULL, '1799550890109024 base/5/16921', '2027-01-10 03:16:10.044673+00', false, NULL, NULL, NULL, NULL, NULL);
INSERT INTO stored_format.discarded_messages VALUES
	('billing', 'discarded', '2027-01-10 03:16:03.1644+00', 'test order', 'permanent', 'permanent: account 42 is closed', 1, '2027-01-10 03:15:58.129525+00', '2027-01-10 03:15:58.129525+00', 'order', '', '\x646973636172646564', '\x64697363617264656400ff', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-10 03:15:58.129081+00', 'memory/0@2', '{"raw": "priority 5", "time": "2027-01-10T03:15:58.129081837Z", "discard_sequence": 2}', NULL, NULL, NULL);
INSERT INTO stored_format.duplicate_ages VALUES
	('billing', '2027-01-10', '00:00:01', 1, '00:00:00.007309');
INSERT INTO stored_format.entity_versions VALUES
	('orders', 'order/1', 7, 0, '2027-01-10 03:16:03.32301+00');
INSERT INTO stored_format.failed_messages OVERRIDING SYSTEM VALUE VALUES
	('billing', 'edited', 'permanent', 'permanent: account 42 is closed', 1, 0, '2027-01-10 03:15:58.126213+00', '2027-01-10 03:15:58.126213+00', '2027-01-10 03:16:03.163243+00', 'order', '', '\x656469746564', '\x636f72726563746564', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-10 03:15:58.125331+00', 'memory/0@1', 1, 'permanent: account * is closed', NULL, '{"raw": "priority 5", "time": "2027-01-10T03:15:58.125331485Z"}', NULL, NULL, NULL, 'permanent: account * is closed', NULL, NULL, NULL, 0),
	('ackafter.outbox', 'first', 'failed', 'mailbox full', 1, 0, '2027-01-10 03:16:03.179359+00', '2027-01-10 03:16:03.179359+00', '2027-01-11 03:40:25.110677+00', '', 'mail', '\x6b', '\x6669727374', '{}', '{}', '2027-01-10 03:16:03.166032+00', 'outbox/8@2', 3, 'mailbox full', NULL, NULL, 'first', 4281148500218023640, NULL, 'mailbox full', NULL, NULL, NULL, 0),
	('ackafter.outbox', 'second', 'behind', 'an earlier event with its topic and key is being retried', 0, 0, '2027-01-10 03:16:03.22277+00', '2027-01-10 03:16:03.22277+00', NULL, '', 'mail', '\x6b', '\x7365636f6e64', '{}', '{}', '2027-01-10 03:16:03.211617+00', 'outbox/8@3', 4, 'an earlier event with its topic and key is being retried', NULL, NULL, 'second', 4281148500218023640, NULL, 'an earlier event with its topic and key is being retried', NULL, NULL, NULL, 0),
	('orders', 'charge-unbooked', 'failed', 'the ledger is closed', 3, 0, '2027-01-10 03:16:05.134443+00', '2027-01-10 03:16:05.134443+00', '2027-01-10 03:17:03.746749+00', 'charge', 'orders', '\x756e626f6f6b6564', '\x7b224f72646572223a22756e626f6f6b6564222c2243656e7473223a3235307d', '{}', '{}', '2027-01-10 03:16:04.999291+00', 'ackafter.outbox/orders #2', 5, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-10 03:17:03.746749+00', 0),
	('orders', 'charge-unanswered', 'failed', 'steps: "charge" of "orders" "charge-unanswered": timeout', 3, 0, '2027-01-10 03:16:05.183329+00', '2027-01-10 03:16:05.183329+00', '2027-01-10 03:16:59.562486+00', 'charge', 'orders', '\x756e616e737765726564', '\x7b224f72646572223a22756e616e737765726564222c2243656e7473223a3235307d', '{}', '{}', '2027-01-10 03:16:04.999406+00', 'ackafter.outbox/orders #1', 6, 'steps: * of * *: timeout', NULL, NULL, NULL, NULL, NULL, 'steps: "charge" of * *: timeout', NULL, NULL, '2027-01-10 03:16:59.562486+00', 0),
	('transfers', 'pay-unbooked', 'failed', 'the ledger is closed', 3, 0, '2027-01-10 03:16:06.53854+00', '2027-01-10 03:16:06.53854+00', '2027-01-10 03:17:05.202427+00', 'pay', 'transfers', '\x756e626f6f6b6564', '\x7b224f72646572223a22756e626f6f6b6564222c22436f6465223a22227d', '{}', '{}', '2027-01-10 03:16:06.366611+00', 'ackafter.outbox/transfers #4', 7, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-10 03:17:05.202427+00', 0),
	('transfers', 'pay-unanswered', 'failed', 'steps: "pay" of "transfers" "pay-unanswered": timeout', 3, 0, '2027-01-10 03:16:06.599539+00', '2027-01-10 03:16:06.599539+00', '2027-01-10 03:17:04.71968+00', 'pay', 'transfers', '\x756e616e737765726564', '\x7b224f72646572223a22756e616e737765726564222c22436f6465223a22227d', '{}', '{}', '2027-01-10 03:16:06.366611+00', 'ackafter.outbox/transfers #1', 9, 'steps: * of * *: timeout', NULL, NULL, NULL, NULL, NULL, 'steps: "pay" of * *: timeout', NULL, NULL, '2027-01-10 03:17:04.71968+00', 0),
	('transfers', 'pay-stolen', 'failed', 'the ledger is closed', 3, 0, '2027-01-10 03:16:06.650958+00', '2027-01-10 03:16:06.650958+00', '2027-01-10 03:17:03.968458+00', 'pay', 'transfers', '\x73746f6c656e', '\x7b224f72646572223a2273746f6c656e222c22436f6465223a22227d', '{}', '{}', '2027-01-10 03:16:06.366611+00', 'ackafter.outbox/transfers #3', 10, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-10 03:17:03.968458+00', 0),
	('transfers', 'mail-lost', 'failed', 'the ledger is closed', 4, 0, '2027-01-10 03:16:06.546903+00', '2027-01-10 03:16:07.449261+00', '2027-01-10 03:17:06.925653+00', 'mail', 'transfers', '\x6c6f7374', '\x7b224f72646572223a226c6f7374222c22436f6465223a22227d', '{}', '{}', '2027-01-10 03:16:06.366611+00', 'ackafter.outbox/transfers #6', 8, 'the ledger is closed', '[{"at": "2027-01-10T03:16:06.546903+00:00", "error": "steps: \"mail\" of \"transfers\" \"mail-lost\": timeout", "attempt": 3}]', NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, '2027-01-10 03:17:22.445667+00', '2027-01-10 03:17:06.925653+00', 0),
	('payouts', 'pay-coded', 'failed', 'the ledger is closed', 3, 0, '2027-01-10 03:16:08.84169+00', '2027-01-10 03:16:08.84169+00', '2027-01-10 03:17:08.233518+00', 'pay', 'payouts', NULL, '\x22636f64656422', '{}', '{}', '2027-01-10 03:16:08.661146+00', 'ackafter.outbox/payouts #3', 13, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-10 03:17:08.233518+00', 0),
	('payouts', 'audit/7ea5a2e0-8e99-851a-9bff-c290ef367885', 'failed', 'the ledger is closed', 3, 0, '2027-01-10 03:16:08.861345+00', '2027-01-10 03:16:08.861345+00', '2027-01-10 03:17:03.532963+00', 'audit', 'payouts', NULL, '\x22636f64656422', '{}', '{}', '2027-01-10 03:16:08.724704+00', 'ackafter.outbox/payouts #4', 14, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-10 03:17:03.532963+00', 0),
	('payouts', 'audit-polling', 'waiting', 'the ledger is closed', 0, 0, '2027-01-10 03:16:08.728963+00', '2027-01-10 03:16:09.827994+00', '2027-01-10 03:16:09.92912+00', 'audit', 'payouts', NULL, '\x22706f6c6c696e6722', '{}', '{}', '2027-01-10 03:16:08.661146+00', 'ackafter.outbox/payouts #2', 11, 'the ledger is closed', '[{"at": "2027-01-10T03:16:09.721678+00:00", "error": "the ledger is closed", "attempt": 0}, {"at": "2027-01-10T03:16:08.728963+00:00", "error": "the ledger is closed", "attempt": 0}]', '{"extra_tries": 2}', NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, NULL, 0),
	('payouts', 'pay-settling', 'waiting', 'steps: "pay" of "payouts" "pay-settling": an earlier call may still take effect', 3, 0, '2027-01-10 03:16:08.827653+00', '2027-01-10 03:16:09.83477+00', '2027-01-10 03:26:39.833752+00', 'pay', 'payouts', NULL, '\x22736574746c696e6722', '{}', '{}', '2027-01-10 03:16:08.661146+00', 'ackafter.outbox/payouts #1', 12, 'steps: * of * *: an earlier call may still take effect', '[{"at": "2027-01-10T03:16:08.827653+00:00", "error": "steps: \"pay\" of \"payouts\" \"pay-settling\": 404 Not Found", "attempt": 3}]', '{"extra_tries": 1}', NULL, NULL, NULL, 'steps: "pay" of * *: an earlier call may still take effect', NULL, '2027-01-10 03:17:24.832443+00', NULL, 0);
INSERT INTO stored_format.features VALUES
	('features', 1, NULL, '2027-01-10 03:15:58.014671+00'),
	('operators', 1, NULL, '2027-01-10 03:15:58.016196+00'),
	('properties', 1, NULL, '2027-01-10 03:15:58.018892+00'),
	('webhooks', 1, NULL, '2027-01-10 03:15:58.020136+00'),
	('retention', 1, NULL, '2027-01-10 03:15:58.022768+00'),
	('duplicates', 1, NULL, '2027-01-10 03:15:58.024657+00'),
	('outbox', 1, NULL, '2027-01-10 03:15:58.026743+00'),
	('idempotency', 1, NULL, '2027-01-10 03:15:58.02939+00'),
	('steps', 1, NULL, '2027-01-10 03:15:58.031358+00'),
	('steps_fingerprint', 1, NULL, '2027-01-10 03:15:58.033158+00'),
	('outbox_leases', 1, NULL, '2027-01-10 03:15:58.033999+00'),
	('outbox_scheduled', 1, NULL, '2027-01-10 03:15:58.035333+00'),
	('timeline', 1, NULL, '2027-01-10 03:15:58.036978+00'),
	('diagnostics', 1, NULL, '2027-01-10 03:15:58.038656+00'),
	('steps_origin', 1, NULL, '2027-01-10 03:15:58.040464+00'),
	('entity_versions', 1, NULL, '2027-01-10 03:15:58.042029+00'),
	('citus', 1, NULL, '2027-01-10 03:15:58.043385+00'),
	('retention_progress', 1, NULL, '2027-01-10 03:15:58.044765+00'),
	('retention_clock', 1, NULL, '2027-01-10 03:15:58.04574+00'),
	('steps_users', 1, NULL, '2027-01-10 03:15:58.046535+00'),
	('checkpoints', 1, NULL, '2027-01-10 03:15:58.047593+00'),
	('outbox_cancel', 1, NULL, '2027-01-10 03:15:58.049086+00'),
	('workers', 1, NULL, '2027-01-10 03:15:58.05013+00'),
	('first_run', 1, NULL, '2027-01-10 03:15:58.052531+00'),
	('outbox_topics', 1, NULL, '2027-01-10 03:15:58.053376+00'),
	('failed_topics', 1, NULL, '2027-01-10 03:15:58.054468+00'),
	('citus_reschedule', 1, NULL, '2027-01-10 03:15:58.055785+00'),
	('citus_publication', 1, NULL, '2027-01-10 03:15:58.057032+00'),
	('replays', 1, NULL, '2027-01-10 03:15:58.057858+00'),
	('steps_uses', 1, NULL, '2027-01-10 03:15:58.058749+00'),
	('worker_delay', 1, NULL, '2027-01-10 03:15:58.060098+00'),
	('periodic_jobs', 1, NULL, '2027-01-10 03:15:58.061088+00'),
	('periodic_status', 1, NULL, '2027-01-10 03:15:58.062367+00'),
	('lost_calls', 1, NULL, '2027-01-10 03:15:58.06331+00'),
	('recoveries', 1, NULL, '2027-01-10 03:15:58.064683+00'),
	('recovery_pauses', 1, NULL, '2027-01-10 03:15:58.065584+00'),
	('steps_released', 1, NULL, '2027-01-10 03:15:58.066377+00'),
	('failed_released', 1, NULL, '2027-01-10 03:15:58.067184+00'),
	('outbox_cancel_value', 1, NULL, '2027-01-10 03:15:58.067955+00'),
	('failed_ahead', 1, NULL, '2027-01-10 03:15:58.068979+00');
INSERT INTO stored_format.horizons VALUES
	('billing', '168:00:00', '2027-01-10 03:15:58.111863+00'),
	('shop', '168:00:00', '2027-01-10 03:16:03.259132+00'),
	('shipping', '168:00:00', '2027-01-10 03:16:03.417022+00'),
	('jobs', '719:59:59', '2027-01-10 03:16:03.496049+00'),
	('tickets', '168:00:00', '2027-01-10 03:16:03.635123+00'),
	('orders', '719:59:59', NULL),
	('transfers', '719:59:59', '2027-01-10 03:16:06.403325+00'),
	('payouts', '719:59:59', '2027-01-10 03:16:08.69126+00'),
	('kafka', '00:00:00', '2027-01-10 03:16:09.954766+00');
INSERT INTO stored_format.operator_actions OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-10 03:15:58.079501+00', 'postgres', 'retention', '', '', 'processed: forever -> 30d', NULL, NULL, NULL),
	(2, '2027-01-10 03:16:03.164276+00', 'on-call', 'edit', 'billing', 'edited', 'wrong account', '\x65646974656400ff', NULL, '\x636f72726563746564'),
	(3, '2027-01-10 03:16:03.1644+00', 'on-call', 'discard', 'billing', 'discarded', 'test order', NULL, NULL, NULL),
	(4, '2027-01-10 03:16:03.456565+00', 'on-call', 'pause', 'shipping', '', 'the carrier is down', NULL, NULL, NULL),
	(5, '2027-01-10 03:16:03.48261+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/jobs: forever -> 30d', NULL, NULL, NULL),
	(6, '2027-01-10 03:16:03.48261+00', 'postgres', 'retention', '', '', 'subscriber:jobs: forever -> 30d', NULL, NULL, NULL),
	(7, '2027-01-10 03:16:03.804206+00', 'root', 'resolve', '', '', 'step "charge" of "plain" in scope "notes": {"ID":"ch_1","amount":1250}', NULL, NULL, NULL),
	(8, '2027-01-10 03:16:03.825461+00', 'root', 'resolve', '', '', 'step "charge" of "strict" in scope "notes": {"ID":"ch_1","amount":1250}', NULL, NULL, NULL),
	(9, '2027-01-10 03:16:05.012224+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/orders: forever -> 30d', NULL, NULL, NULL),
	(10, '2027-01-10 03:16:05.012224+00', 'postgres', 'retention', '', '', 'subscriber:orders: forever -> 30d', NULL, NULL, NULL),
	(11, '2027-01-10 03:16:06.383277+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/transfers: forever -> 30d', NULL, NULL, NULL),
	(12, '2027-01-10 03:16:06.383277+00', 'postgres', 'retention', '', '', 'subscriber:transfers: forever -> 30d', NULL, NULL, NULL),
	(13, '2027-01-10 03:16:08.678965+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/payouts: forever -> 30d', NULL, NULL, NULL),
	(14, '2027-01-10 03:16:08.678965+00', 'postgres', 'retention', '', '', 'subscriber:payouts: forever -> 30d', NULL, NULL, NULL);
INSERT INTO stored_format.outbox OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-10 03:15:58.122853+00', 12, 'ledger', '55dbd3a8-26ce-8c32-ab05-fadbc086db4d', 'orders', 'k', 'booked', '\x7061696400ff', NULL, '{x-tenant}', '{"\\xc3bc00"}'),
	(4, '2027-01-10 03:16:03.32301+00', 12, 'slow', 'slow', 'orders', 'k', 'paid', '\x6c6561736564', NULL, NULL, NULL),
	(11, '2027-01-10 03:16:05.217015+00', 12, 'orders', 'charge-unread', 'orders', 'unread', 'charge', '\x7b224f72646572223a22756e72656164222c2243656e7473223a3235307d', NULL, NULL, NULL);
INSERT INTO stored_format.outbox_leases VALUES
	('slow', 12, 'MKLZFBE5XUKOIAVW2W5QWUXSM4', 1, '{4706997435521276332}', '2027-01-10 03:16:08.361625+00');
INSERT INTO stored_format.outbox_scheduled OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-10 03:46:03.323625+00', 12, 'slow', 'reminder', 'orders', 'k', 'expired', '\x64756500ff', NULL, NULL, NULL),
	(5, '2027-01-10 03:26:05.21756+00', 6, 'orders', 'expire/e071fccf-3d26-8517-8922-d0aea3903a7a', 'orders', 'paid', 'expire', '\x227061696422', NULL, NULL, NULL),
	(6, '2027-01-10 03:26:05.21756+00', 4, 'orders', 'expire/f254b1f5-59ad-8498-997b-dc4a71dc56eb', 'orders', 'abandoned', 'expire', '\x226162616e646f6e656422', NULL, NULL, NULL);
INSERT INTO stored_format.pauses VALUES
	('shipping', '', 'the carrier is down', 'on-call', '2027-01-10 03:16:03.456565+00', NULL);
INSERT INTO stored_format.periodic_jobs VALUES
	('jobs', 'invoices', '2027-01-10 03:15:58.541853+00', '03:00:00', '2027-01-10 04:00:00+00', '{"2027-01-10 00:00:00+00","2027-01-09 23:00:00+00","2027-01-09 22:00:00+00"}', false, NULL);
INSERT INTO stored_format.processed_messages VALUES
	('billing', 'paid', '2027-01-10 03:15:58.122853+00', '\x1898bee751cee97982c781653844c25b'),
	('billing', 'edited', '2027-01-10 03:15:58.125897+00', '\xf65725b1ab38f1ccc9b7f4290e128dc5'),
	('billing', 'discarded', '2027-01-10 03:15:58.129421+00', '\x8223466e7bce0ff2d89c714fd7216541'),
	('ackafter.outbox', 'first', '2027-01-10 03:16:03.177636+00', NULL),
	('ackafter.outbox', 'second', '2027-01-10 03:16:03.220849+00', NULL),
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '2027-01-10 03:16:03.266126+00', '\x4e724e52bbea531d46b651e9fbde7e9d'),
	('orders', 'newer', '2027-01-10 03:16:03.32301+00', NULL),
	('jobs', 'invoices-2027-01-10T01:00:00Z', '2027-01-10 03:16:03.565838+00', '\x43eb2e64176eb2fc9f24f18b26419110'),
	('jobs', 'invoices-2027-01-10T02:00:00Z', '2027-01-10 03:16:03.569712+00', '\x6d56d0c3093be102db0e8874a06d5811'),
	('jobs', 'invoices-2027-01-10T03:00:00Z', '2027-01-10 03:16:03.572421+00', '\xd34627b292aee38ec6df6f8966ec6fb4'),
	('tickets', 'booked', '2027-01-10 03:16:03.654161+00', '\xe3b0c44298fc1c149afbf4c8996fb924'),
	('tickets', 'abandoned', '2027-01-10 03:16:03.745124+00', '\xe3b0c44298fc1c149afbf4c8996fb924'),
	('orders', 'charge-paid', '2027-01-10 03:16:05.058254+00', '\x88db24625d180838425087f7d9056ffb'),
	('orders', 'charge-unbooked', '2027-01-10 03:16:05.133914+00', '\x6280f492d902bbf5c9738ca4d14d21f5'),
	('orders', 'charge-unanswered', '2027-01-10 03:16:05.183199+00', '\x66307cc395c38258938ff68a68f3b5c4'),
	('transfers', 'pay-needless', '2027-01-10 03:16:06.448584+00', '\xda829c6aae466b2b10d7be178706afe8'),
	('transfers', 'pay-paid', '2027-01-10 03:16:06.462273+00', '\x774b41b0469edd758a96271e040265ac'),
	('transfers', 'pay-unbooked', '2027-01-10 03:16:06.5378+00', '\x8af3a77818c45e6baa8c805eebfe57a0'),
	('transfers', 'mail-lost', '2027-01-10 03:16:06.546355+00', '\x1a5a0b675f0f319030e7111cf9fca355'),
	('transfers', 'pay-unanswered', '2027-01-10 03:16:06.599403+00', '\x46263bc813b97b1a275ddadcf779e209'),
	('transfers', 'pay-stolen', '2027-01-10 03:16:06.650836+00', '\x065f64272fcdf8ed43f6857f247371f0'),
	('payouts', 'audit-polling', '2027-01-10 03:16:08.728542+00', '\x8a1627efa5c426a2a8a47979cb7bba45'),
	('payouts', 'pay-settling', '2027-01-10 03:16:08.827091+00', '\xa17d40f52ce66b8a8850d3bcec4e4c9d'),
	('payouts', 'pay-coded', '2027-01-10 03:16:08.841518+00', '\xeccfbf1d74d4bb898a58b845c45788c2'),
	('payouts', 'audit/7ea5a2e0-8e99-851a-9bff-c290ef367885', '2027-01-10 03:16:08.861209+00', '\xeccfbf1d74d4bb898a58b845c45788c2'),
	('kafka', 'c', '2027-01-10 03:16:10.075607+00', '\x2e7d2c03a9507ae265ecf5b5356885a5'),
	('kafka', 'a', '2027-01-10 03:16:10.083227+00', '\xca978112ca1bbdcafac231b39a23dc4d'),
	('kafka', 'b', '2027-01-10 03:16:10.083623+00', '\x3e23e8160039594a33894f6564e1b134');
INSERT INTO stored_format.redeliveries VALUES
	('billing', 'paid', 1, '2027-01-10 03:16:03.120835+00');
INSERT INTO stored_format.retention VALUES
	('confirmed', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('processed', '720:00:00', NULL, '2027-01-10 03:15:58.097098+00', '{}', '2027-01-10 03:15:58.088655+00', NULL, NULL),
	('subscriber:jobs', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/jobs', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:orders', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/orders', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:transfers', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/transfers', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/payouts', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:payouts', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL);
INSERT INTO stored_format.schema_version VALUES
	(1, '2027-01-10 03:15:58.004339+00'),
	(2, '2027-01-10 03:15:58.010247+00');
INSERT INTO stored_format.step_uses VALUES
	('35e4a5d5-3790-8c61-87fa-1debfdc166ce', 'done', false, 'tickets', 'abandoned', 'charge'),
	('8d846196-aa67-87d4-81fa-247ead2f9591', 'done', false, 'tickets', 'booked', 'charge'),
	('8d846196-aa67-87d4-81fa-247ead2f9591', 'done', true, NULL, NULL, NULL),
	('b2575f8f-52b3-8ac4-9d58-03b429c3c5da', 'done', false, 'orders', 'charge-unanswered', 'charge'),
	('6e4ec40b-a686-8b2e-b508-b6e29b5d24b5', 'done', false, 'orders', 'charge-unbooked', 'charge'),
	('3eab516e-c3bb-87dd-8742-c4bf239e0388', 'done', false, 'orders', 'charge-paid', 'charge'),
	('3eab516e-c3bb-87dd-8742-c4bf239e0388', 'done', true, NULL, NULL, NULL),
	('b2575f8f-52b3-8ac4-9d58-03b429c3c5da', 'done', false, 'orders', 'charge-unanswered', 'charge'),
	('b2575f8f-52b3-8ac4-9d58-03b429c3c5da', 'done', false, 'orders', 'charge-unanswered', 'charge'),
	('213c9877-8c9c-893e-b287-a16bd26df742', 'done', false, 'transfers', 'pay-unanswered', 'command.Prepare'),
	('22243300-a5c8-8f8c-843c-54435f0d7ca5', 'done', false, 'transfers', 'pay-unanswered', 'pay'),
	('5d9e5795-703b-8838-85c7-3a26f12dcd65', 'done', false, 'transfers', 'pay-stolen', 'command.Prepare'),
	('0ebf3d53-7ab3-8b3e-b642-56794dee6029', 'done', false, 'transfers', 'pay-paid', 'command.Prepare'),
	('83a7899f-039d-8ccb-b4aa-8b236e392f3f', 'done', false, 'transfers', 'pay-unbooked', 'command.Prepare'),
	('f85fbbc5-4b5d-82d4-85fd-5c6115364b88', 'done', false, 'transfers', 'pay-paid', 'pay'),
	('90090864-2fee-8590-a391-1f11a7db00b0', 'done', false, 'transfers', 'pay-unbooked', 'pay'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('0ebf3d53-7ab3-8b3e-b642-56794dee6029', 'done', true, NULL, NULL, NULL),
	('f85fbbc5-4b5d-82d4-85fd-5c6115364b88', 'done', true, NULL, NULL, NULL),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('22243300-a5c8-8f8c-843c-54435f0d7ca5', 'done', false, 'transfers', 'pay-unanswered', 'pay'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('22243300-a5c8-8f8c-843c-54435f0d7ca5', 'done', false, 'transfers', 'pay-unanswered', 'pay'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('d88a851e-cfc6-80e2-99d2-67d876412208', 'done', false, 'payouts', 'pay-settling', 'command.Prepare'),
	('8bfcbf0e-d24b-86f4-8361-9d477ccef307', 'done', false, 'payouts', 'pay-settling', 'pay'),
	('a7b694c6-7a85-8f75-afb5-5526d692492c', 'done', false, 'payouts', 'pay-coded', 'command.Prepare'),
	('8bfcbf0e-d24b-86f4-8361-9d477ccef307', 'done', false, 'payouts', 'pay-settling', 'pay'),
	('8bfcbf0e-d24b-86f4-8361-9d477ccef307', 'done', false, 'payouts', 'pay-settling', 'pay'),
	('8bfcbf0e-d24b-86f4-8361-9d477ccef307', 'done', false, 'payouts', 'pay-settling', 'pay');
INSERT INTO stored_format.steps VALUES
	('billing', 'order-1', 'done', 'done', 'd0ebbb8c-d805-8cee-a7b2-562e91dc6bf6', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420646f6e6522', NULL, 2, '2027-01-10 03:16:03.30863+00', '2027-01-10 03:17:33.308635+00', '2027-01-10 03:16:03.309563+00', '2027-04-10 03:16:03.309563+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'started', 'started', 'b8fb4588-c895-8176-8c91-fd1a7eb013f4', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'timeout', 2, '2027-01-10 03:16:03.310172+00', '2027-01-10 03:17:33.310172+00', NULL, NULL, '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'unsent', 'unsent', '730603dd-d4bb-802f-921c-2fa1c07070bb', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'not sent: timeout', 2, '2027-01-10 03:16:03.310659+00', '2027-01-10 03:17:33.310659+00', '2027-01-10 03:16:03.310773+00', '2027-04-10 03:16:03.310773+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'refused', 'refused', 'c0ea60bd-d4b7-8e26-98d7-138ee4b34f98', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'refused: declined', 2, '2027-01-10 03:16:03.31111+00', '2027-01-10 03:17:33.311111+00', '2027-01-10 03:16:03.311171+00', '2027-04-10 03:16:03.311171+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'undone', 'undone', 'd067dfd5-88ce-84c8-8ecf-803911783c38', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f6e6522', NULL, 5, '2027-01-10 03:16:03.311611+00', '2027-01-10 03:17:33.311708+00', '2027-01-10 03:16:03.311961+00', '2027-04-10 03:16:03.311961+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'undoing', 'undoing', 'ac5b6d5d-bca0-8fc8-b122-42debb640aaa', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f696e6722', 'compensation sent with the key 19cd8723-4911-8bc2-a8a7-b41c3a8c4842: timeout', 5, '2027-01-10 03:16:03.312285+00', '2027-01-10 03:17:33.312339+00', NULL, NULL, '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('tickets', 'abandoned', 'charge', 'done', '35e4a5d5-3790-8c61-87fa-1debfdc166ce', NULL, '\x227265636569707422', NULL, 2, '2027-01-10 03:16:03.651722+00', '2027-01-10 03:17:33.651734+00', '2027-01-10 03:16:03.653094+00', '2027-04-10 03:16:03.653094+00', NULL, 'f5794d22-f5be-8ab0-bf6d-f76327e02e0f', 'tickets', 'abandoned', NULL, NULL, '[{"id": "abandoned", "name": "tickets", "independent": true}]', NULL, NULL),
	('tickets', 'booked', 'charge', 'done', '8d846196-aa67-87d4-81fa-247ead2f9591', NULL, '\x227265636569707422', NULL, 2, '2027-01-10 03:16:03.654955+00', '2027-01-10 03:17:33.654957+00', '2027-01-10 03:16:03.65516+00', '2027-04-10 03:16:03.65516+00', NULL, 'b668d09b-fcac-8d5e-96e5-8e10556ae308', 'tickets', 'booked', NULL, NULL, '[{"id": "booked", "name": "tickets", "independent": true}]', NULL, NULL),
	('orders', 'charge-unbooked', 'charge', 'done', '6e4ec40b-a686-8b2e-b508-b6e29b5d24b5', '\x6280f492d902bbf5c9738ca4d14d21f504ea5c5e16363527ad9f858b1a445c41', '\x226368617267652d756e626f6f6b656422', NULL, 2, '2027-01-10 03:16:05.053966+00', '2027-01-10 03:17:35.053969+00', '2027-01-10 03:16:05.054591+00', '2027-04-10 03:16:05.054591+00', '\xa585946bc4b0196f8d0654afcb32836f20255a936a47ece26e6f9fee2ae0ede1', '7efff8f4-1f7c-8e3a-b430-9788d6025981', 'orders', 'charge-unbooked', NULL, NULL, NULL, NULL, NULL),
	('orders', 'charge-paid', 'charge', 'done', '3eab516e-c3bb-87dd-8742-c4bf239e0388', '\x88db24625d180838425087f7d9056ffb9341cb2ea115bf5e00b6b529bb4f32ec', '\x226368617267652d7061696422', NULL, 2, '2027-01-10 03:16:05.057528+00', '2027-01-10 03:17:35.05753+00', '2027-01-10 03:16:05.058002+00', '2027-04-10 03:16:05.058002+00', '\x3927e659ac44784f438e93a60c4f58acb0e6a7952169f0c50dc92ddbd08c2b82', '7176bad3-f8e8-8e1d-acf1-6a910d261e93', 'orders', 'charge-paid', NULL, NULL, NULL, 'QDJMWZROHGERO7RYRQPO6MUPEA', '2027-01-10 03:16:35.057531+00'),
	('notes', 'plain', 'charge', 'done', 'ce764ad5-c84a-85ae-b0bd-dbb313be2979', NULL, '\x7b224944223a2263685f31222c22616d6f756e74223a313235307d', 'result entered by an operator', 3, '2027-01-10 03:16:03.783322+00', '2027-01-10 03:16:03.788722+00', '2027-01-10 03:16:03.803273+00', '2027-04-10 03:16:03.803273+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('notes', 'strict', 'charge', 'done', 'a8cfc6f5-6700-8b98-a2c0-aa5a66e3b2a5', NULL, '\x7b224944223a2263685f31222c22616d6f756e74223a313235307d', ' (strict); result entered by an operator', 3, '2027-01-10 03:16:03.784881+00', '2027-01-10 03:16:03.788722+00', '2027-01-10 03:16:03.824314+00', '2027-04-10 03:16:03.824314+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('transfers', 'mail-lost', 'mail', 'refused', 'decb702d-02f2-81b6-a50e-35f3fbfd9922', '\xf2ff303503884279c2f30fabfe5ce6feb07e0c2e1a3af20790e169a3d3c5b68e', NULL, 'refused: the command has given up: timeout (a call may have had an effect)', 9, '2027-01-10 03:16:06.461176+00', '2027-01-10 03:17:37.446027+00', '2027-01-10 03:16:07.448222+00', '2027-04-10 03:16:07.448222+00', '\x19608d1a66ccd85f4c46339995373da08db0b308cc85a44c43c314ac9b642336', '90fd4637-07c5-889b-ba59-76b5eb3c758d', 'transfers', 'mail-lost', NULL, NULL, '[{"id": "mail-lost", "name": "transfers", "independent": true}]', NULL, NULL),
	('transfers', 'pay-stolen', 'command.Prepare', 'done', '5d9e5795-703b-8838-85c7-3a26f12dcd65', '\x9bd7a38cce6d4599f30be4188fdac42186cc3ae62e7afd3d2c9e160593d64d85', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a2273746f6c656e222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-10 03:16:06.448289+00', NULL, '2027-01-10 03:16:06.448289+00', '2027-04-10 03:16:06.448289+00', '\x53c9fdf77073fb6bbd5e4378c764f72295d8b880009fb31b59df61512e79f691', '9a48c239-ea47-8437-8353-5c5857ab9a23', 'transfers', 'pay-stolen', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-paid', 'command.Prepare', 'done', '0ebf3d53-7ab3-8b3e-b642-56794dee6029', '\x01afdfcd6e914dcf327939596d1d285651853cd9f242bf3e48bbb7b1c593e750', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a2270616964222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-10 03:16:06.455379+00', NULL, '2027-01-10 03:16:06.455379+00', '2027-04-10 03:16:06.455379+00', '\x3247efdf38b909f618d8413c9ea8f7d62dd1211034f2cf4037e18119535deced', '2bd6d0b6-adc1-80a0-a08c-0405a974f403', 'transfers', 'pay-paid', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-unbooked', 'command.Prepare', 'done', '83a7899f-039d-8ccb-b4aa-8b236e392f3f', '\xd30400346d343e12cb7312fdc099ae680c303db8d8df249cc5fed84d5c6303f5', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a22756e626f6f6b6564222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-10 03:16:06.454002+00', NULL, '2027-01-10 03:16:06.454002+00', '2027-04-10 03:16:06.454002+00', '\x2d2feb0f6adee9a389e15b8d339bd801ff5579fada71ddce6c8beab8df17489d', 'a08e61ae-39b2-8ca8-8589-9a189165c966', 'transfers', 'pay-unbooked', NULL, NULL, NULL, NULL, NULL),
	('orders', 'charge-unanswered', 'charge', 'started', 'b2575f8f-52b3-8ac4-9d58-03b429c3c5da', '\x66307cc395c38258938ff68a68f3b5c4b5ec2669c2167147773ee29ec4db60ea', NULL, 'timeout', 6, '2027-01-10 03:16:05.051635+00', '2027-01-10 03:17:35.181728+00', NULL, NULL, '\x989d599fb4235f2d6b43889bbc337708051b2a167814cfb153b42f19d93f5e9d', '64d92fe8-88f1-8d86-b204-ea3b5dcaacf2', 'orders', 'charge-unanswered', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-unanswered', 'command.Prepare', 'done', '213c9877-8c9c-893e-b287-a16bd26df742', '\xef7f6d03d0a17ef41d7ef56fd34a1f8080555aa5c31d45100e085c97708fc878', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a22756e616e737765726564222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-10 03:16:06.438361+00', NULL, '2027-01-10 03:16:06.438361+00', '2027-04-10 03:16:06.438361+00', '\x139897b2102027537032ab8546621599c2ec8d81719aa46587305c245d1fa9b0', 'e59178c8-dcfa-80a8-b527-7ba763f724e6', 'transfers', 'pay-unanswered', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-needless', 'command.Prepare', 'done', '35b4edba-3dd4-83d3-a791-cc650511de57', '\xccebdf8ddc7c94a839f31f6efc9882dc5419b7746b2baca5af131e983aa9124e', '\x7b2263616c6c223a66616c73652c2276616c7565223a7b224f72646572223a226e6565646c657373222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-10 03:16:06.44324+00', NULL, '2027-01-10 03:16:06.44324+00', '2027-04-10 03:16:06.44324+00', '\x0ba11f03f121b581a4bb18e4e235c35fe9502ad889d70d781a3abb1dc4550f37', '79726513-0194-82e2-93ea-8a3181bcd785', 'transfers', 'pay-needless', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-stolen', 'pay', 'refused', 'a43eb797-fc2b-8fe8-a754-d90d0dfd861c', '\x069380afb0a311e0eae9dae2a93b62063aecb516738228396075eb22783fdcc3', NULL, 'refused: declined: the card is stolen', 2, '2027-01-10 03:16:06.455259+00', '2027-01-10 03:17:36.455263+00', '2027-01-10 03:16:06.455716+00', '2027-04-10 03:16:06.455716+00', '\x743e40011bc8903e0ac23d43e34d233dcf0c404456e90766f2cf92c9f192c9a7', '9a48c239-ea47-8437-8353-5c5857ab9a23', 'transfers', 'pay-stolen', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-paid', 'pay', 'done', 'f85fbbc5-4b5d-82d4-85fd-5c6115364b88', '\x395094d3c5f668bdb68003e07b112576b47f970e51c4446cde221003cfcdbc02', '\x227472616e736665722d7061696422', NULL, 2, '2027-01-10 03:16:06.458401+00', '2027-01-10 03:17:36.458404+00', '2027-01-10 03:16:06.458942+00', '2027-04-10 03:16:06.458942+00', '\x9b07f4121ce5237c81107226fb95cc35a954bd64d157b4f5ca48f8ba0d2ccc2a', '2bd6d0b6-adc1-80a0-a08c-0405a974f403', 'transfers', 'pay-paid', NULL, NULL, NULL, '4HU3VF2SZEHF76BVBFH7FIDNXQ', '2027-01-10 03:16:36.458404+00'),
	('transfers', 'pay-unbooked', 'pay', 'done', '90090864-2fee-8590-a391-1f11a7db00b0', '\x893bd8ae93a1c436b00012022a5224e88a2b7016b6253ace75c188f8a787e4f5', '\x227472616e736665722d756e626f6f6b656422', NULL, 2, '2027-01-10 03:16:06.460386+00', '2027-01-10 03:17:36.461477+00', '2027-01-10 03:16:06.460894+00', '2027-04-10 03:16:06.460894+00', '\xa071d17e33b49ee33d2345234f5beff22e5ae733cf236761f4a7532ccb46e860', 'a08e61ae-39b2-8ca8-8589-9a189165c966', 'transfers', 'pay-unbooked', NULL, NULL, NULL, NULL, NULL),
	('payouts', 'pay-settling', 'command.Prepare', 'done', 'd88a851e-cfc6-80e2-99d2-67d876412208', '\xa17d40f52ce66b8a8850d3bcec4e4c9db8b5b6b15e92925514f3e56291d3cfec', '\x7b2263616c6c223a747275652c2276616c7565223a22736574746c696e67227d', NULL, 1, '2027-01-10 03:16:08.715471+00', NULL, '2027-01-10 03:16:08.715471+00', '2027-04-10 03:16:08.715471+00', '\xba719be55bf4066b69ed7d229c58e52f5e334809ecda3e5e47a2c0ef3a2eb031', '86a14431-f588-8adb-b8c3-0dcafd91c476', 'payouts', 'pay-settling', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-unanswered', 'pay', 'started', '22243300-a5c8-8f8c-843c-54435f0d7ca5', '\xac383327aa6d070e84b0fc5c316b1b82e7fb6002e26ea0ae0d616e01dc94e075', NULL, 'timeout', 6, '2027-01-10 03:16:06.445525+00', '2027-01-10 03:17:36.597964+00', NULL, NULL, '\x324829da03cb2e9b785933c6d81606c9ca96eb06bb19a4d5ef4ed20e86551656', 'e59178c8-dcfa-80a8-b527-7ba763f724e6', 'transfers', 'pay-unanswered', NULL, NULL, NULL, NULL, NULL),
	('payouts', 'pay-settling', 'pay', 'started', '8bfcbf0e-d24b-86f4-8361-9d477ccef307', '\xa17d40f52ce66b8a8850d3bcec4e4c9db8b5b6b15e92925514f3e56291d3cfec', NULL, '404 Not Found (a request had the key) (giving up)', 9, '2027-01-10 03:16:08.718874+00', '2027-01-10 03:26:39.832875+00', NULL, NULL, '\xba719be55bf4066b69ed7d229c58e52f5e334809ecda3e5e47a2c0ef3a2eb031', '86a14431-f588-8adb-b8c3-0dcafd91c476', 'payouts', 'pay-settling', NULL, NULL, NULL, NULL, NULL),
	('payouts', 'pay-coded', 'command.Prepare', 'done', 'a7b694c6-7a85-8f75-afb5-5526d692492c', '\xeccfbf1d74d4bb898a58b845c45788c2ddf02b7b2e8f28fb48d01c3b0b6f3645', '\x7b2263616c6c223a747275652c2276616c7565223a22636f646564227d', NULL, 1, '2027-01-10 03:16:08.72637+00', NULL, '2027-01-10 03:16:08.72637+00', '2027-04-10 03:16:08.72637+00', '\x00de099c5ef8a8c79585bf1db4ff6ab65d0f21d894d4b8d144237f1405eb785c', 'd55fe56c-4e64-88a0-aa58-046887fa223c', 'payouts', 'pay-coded', NULL, NULL, NULL, NULL, NULL),
	('payouts', 'pay-coded', 'pay', 'refused', '38da395c-b0b2-8ad9-9335-3d0e17223942', '\xeccfbf1d74d4bb898a58b845c45788c2ddf02b7b2e8f28fb48d01c3b0b6f3645', NULL, 'refused: code 43
caused by: the card is stolen', 2, '2027-01-10 03:16:08.733172+00', '2027-01-10 03:26:38.733176+00', '2027-01-10 03:16:08.735128+00', '2027-04-10 03:16:08.735128+00', '\x00de099c5ef8a8c79585bf1db4ff6ab65d0f21d894d4b8d144237f1405eb785c', 'd55fe56c-4e64-88a0-aa58-046887fa223c', 'payouts', 'pay-coded', NULL, NULL, NULL, NULL, NULL);
INSERT INTO stored_format.ticks VALUES
	('2027-01-10 01:00:00+00'),
	('2027-01-10 02:00:00+00'),
	('2027-01-10 03:00:00+00');
INSERT INTO stored_format.timeline OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-10 03:16:03.325398+00', 'message', 'orders', '{531535979,-1885700438}', '[{"op":"fa0c191b-94da-86d5-ba09-7d8fbca09aef","id":"newer"}]');
INSERT INTO stored_format.webhook_deliveries OVERRIDING SYSTEM VALUE VALUES
	('shop', 2, '2027-01-10 03:16:03.298537+00', '2027-01-10 03:16:03.298307+00', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', 'order', '\x6b', '{"\\x61636b61667465722d70617468","\\x636f6e74656e742d74797065","\\x6964656d706f74656e63792d6b6579","\\x782d74656e616e74"}', '{"\\x2f7061796d656e7473","\\x6170706c69636174696f6e2f6a736f6e","\\x","\\x73686f70"}', '\x77616974696e67');
INSERT INTO stored_format.webhook_leases VALUES
	('shop', 'vm/7707/CYJ6GB66K3', '2027-01-10 03:16:03.297063+00', 1);
INSERT INTO stored_format.webhook_receipts VALUES
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '\x4e724e52bbea531d46b651e9fbde7e9d', '2027-01-10 03:16:03.254775+00'),
	('shop', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', '\x80cfa3e7f28dde4df64436b652230aff', '2027-01-10 03:16:03.298537+00');
INSERT INTO stored_format.worker_activity VALUES
	('2027-01-10 03:15:00+00', 'billing', 2, 2, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'ackafter.outbox', 0, 1, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'shop', 1, 0, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'ackafter.outbox/slow', 0, 0, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'shipping', 0, 0, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'ackafter.outbox/jobs', 3, 0, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'jobs', 3, 0, 0, 0, NULL),
	('2027-01-10 03:15:00+00', 'tickets', 2, 0, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'orders', 1, 2, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'ackafter.outbox/orders', 3, 0, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'ackafter.outbox/transfers', 6, 0, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'transfers', 2, 4, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'ackafter.outbox/payouts', 4, 0, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'payouts', 0, 3, 0, 0, NULL),
	('2027-01-10 03:16:00+00', 'kafka', 3, 0, 0, 0, NULL);
INSERT INTO stored_format.workers VALUES
	('billing', 'NFXYAJKL6XLZTNYTVSEWXTFCUO', 'runner', 'vm', 7707, '', '2027-01-10 03:15:58.114852+00', '2027-01-10 03:16:03.161198+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 2, "handled": 2, "outflow": {"seconds": 3.994122157}, "duplicates": 1, "last_error": "permanent: account 42 is closed", "max_attempts": 7, "next_seconds": 6, "recent_failed": 2, "state_seconds": 0, "recent_handled": 1, "succeeded_seconds": 3.052983644}'),
	('ackafter.outbox', 'WJV2LNIUETE477UTR6GBNC3EH6', 'dispatcher', 'vm', 7707, '', '2027-01-10 03:16:03.170717+00', '2027-01-10 03:16:03.210638+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 1, "outlet": "custom", "handled": 0, "outflow": {"seconds": 0}, "last_error": "mailbox full", "next_seconds": 6, "recent_failed": 1, "state_seconds": 0, "failed_targets": [{"seconds": 0.02831466}], "recent_handled": 0}'),
	('ackafter.outbox', 'I76V3XOH5GO7BZRG3IPDRYHYMD', 'dispatcher', 'vm', 7707, '', '2027-01-10 03:16:03.215191+00', '2027-01-10 03:16:03.253875+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "custom", "handled": 0, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "failed_targets": [{"seconds": 0.030527602}], "recent_handled": 0}'),
	('shop', 'M5EV2GIG4JOPZ2QINQSU2DXXI3', 'runner', 'vm', 7707, '', '2027-01-10 03:16:03.261897+00', '2027-01-10 03:16:03.297585+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 1, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["webhook \"shop\" in postgres.stored_format at 127.0.0.1:29783"], "recent_handled": 1, "succeeded_seconds": 0}'),
	('ackafter.outbox/slow', 'LWX4EK3EYLWA4SMIOUWLOJGN6X', 'dispatcher', 'vm', 7717, '', '2027-01-10 03:16:03.332779+00', '2027-01-10 03:16:03.333547+00', 'starting', '{"rate": 0, "state": "starting", "failed": 0, "outlet": "custom", "handled": 0, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0.007536476, "recent_handled": 0}'),
	('shipping', 'KYO6FFODNIXFWF4YSALNOVB26Y', 'runner', 'vm', 7724, '', '2027-01-10 03:16:03.420143+00', '2027-01-10 03:16:03.457513+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}'),
	('jobs', 'WO2NKDHXLFRBAJBX4AW37UBHVP', 'runner', 'vm', 7732, '', '2027-01-10 03:16:03.486645+00', '2027-01-10 03:16:03.486645+00', 'stopped', '{"state": "stopped", "subscriptions": ["local destination \"jobs\""]}'),
	('ackafter.outbox/jobs', 'HQLXHWMSRCMHR53NCAQWOI5AY5', 'dispatcher', 'vm', 7732, '', '2027-01-10 03:16:03.48604+00', '2027-01-10 03:16:03.518369+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 0, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}'),
	('jobs', 'BPVHHNR55CNB2CVXSEMWN266EW', 'runner', 'vm', 7732, '', '2027-01-10 03:16:03.500552+00', '2027-01-10 03:16:03.518374+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["local destination \"jobs\""], "recent_handled": 0}'),
	('ackafter.outbox/jobs', 'IYXIESPEURBCFWBFWJ7LIU4M77', 'dispatcher', 'vm', 7732, '', '2027-01-10 03:16:03.539306+00', '2027-01-10 03:16:03.612627+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 3, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 3, "succeeded_seconds": 0}'),
	('jobs', 'DQYGR2A6VL5S5N3AIKLWKZAUOL', 'runner', 'vm', 7732, '', '2027-01-10 03:16:03.559334+00', '2027-01-10 03:16:03.612807+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 3, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["local destination \"jobs\""], "recent_handled": 3, "succeeded_seconds": 0}'),
	('tickets', 'J2ECBGE6H52PDG56JLL6V3SE6O', 'runner', 'vm', 7750, '', '2027-01-10 03:16:03.638425+00', '2027-01-10 03:16:03.767571+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 2, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 2, "succeeded_seconds": 0}'),
	('orders', 'K4XLOENALSLWTLNSUNHGM45EUJ', 'runner', 'vm', 7812, '', '2027-01-10 03:16:05.016999+00', '2027-01-10 03:16:05.016999+00', 'stopped', '{"owner": {"service": "shop"}, "state": "stopped", "subscriptions": ["local destination \"orders\""]}'),
	('orders', 'VJHYBAK3QGT5E7YQ7DSUXM6B53', 'runner', 'vm', 7812, '', '2027-01-10 03:16:05.035627+00', '2027-01-10 03:16:05.215989+00', 'stopped', '{"rate": 0, "owner": {"service": "shop"}, "state": "stopped", "failed": 2, "handled": 1, "outflow": {"seconds": 0}, "last_error": "steps: \"charge\" of \"orders\" \"charge-unanswered\": timeout", "max_attempts": 7, "next_seconds": 6, "recent_failed": 2, "state_seconds": 0, "subscriptions": ["local destination \"orders\""], "recent_handled": 1, "succeeded_seconds": 0}'),
	('ackafter.outbox/orders', 'KSJVGPUNWTHK7R735WZCF3S4Z2', 'dispatcher', 'vm', 7812, '', '2027-01-10 03:16:05.016204+00', '2027-01-10 03:16:05.215917+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 3, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 3, "succeeded_seconds": 0}'),
	('transfers', 'LYRSIZ6GA24ORKTK6LUDCCBPBN', 'runner', 'vm', 7860, '', '2027-01-10 03:16:06.389497+00', '2027-01-10 03:16:06.389497+00', 'stopped', '{"owner": {"service": "bank"}, "state": "stopped", "subscriptions": ["local destination \"transfers\""]}'),
	('ackafter.outbox/transfers', '4NJUT36YWHDK2RFNDB6AO4Z43Q', 'dispatcher', 'vm', 7860, '', '2027-01-10 03:16:06.388523+00', '2027-01-10 03:16:07.489591+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 6, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 6, "succeeded_seconds": 0}'),
	('transfers', 'V5OX6NP7ZXJQ2DLKYPJAO72FFG', 'runner', 'vm', 7860, '', '2027-01-10 03:16:06.410597+00', '2027-01-10 03:16:07.489899+00', 'stopped', '{"rate": 0, "owner": {"service": "bank"}, "state": "stopped", "failed": 4, "handled": 2, "outflow": {"seconds": 0}, "last_error": "the ledger is closed", "max_attempts": 7, "next_seconds": 6, "recent_failed": 4, "state_seconds": 0, "subscriptions": ["local destination \"transfers\""], "recent_handled": 2, "succeeded_seconds": 0}'),
	('payouts', 'ZUA2L2Z445SB74WYYFCK7PPFSH', 'runner', 'vm', 7914, '', '2027-01-10 03:16:08.683881+00', '2027-01-10 03:16:08.683881+00', 'stopped', '{"owner": {"service": "bank"}, "state": "stopped", "subscriptions": ["local destination \"payouts\""]}'),
	('ackafter.outbox/payouts', '2D7JGL7GEHISAQCPVMP2AY4YCF', 'dispatcher', 'vm', 7914, '', '2027-01-10 03:16:08.683119+00', '2027-01-10 03:16:09.862087+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 4, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 4, "succeeded_seconds": 0}'),
	('payouts', 'KX2H6QGYENBK7SYPV4FX6YH7IG', 'runner', 'vm', 7914, '', '2027-01-10 03:16:08.701041+00', '2027-01-10 03:16:09.862193+00', 'stopped', '{"rate": 0, "owner": {"service": "bank"}, "state": "stopped", "failed": 3, "handled": 0, "outflow": {"seconds": 0}, "last_error": "the ledger is closed", "max_attempts": 7, "next_seconds": 6, "recent_failed": 3, "state_seconds": 0, "subscriptions": ["local destination \"payouts\""], "recent_handled": 0}'),
	('kafka', 'QOYY2WL2L3M673MVVQ7AYUILL7', 'runner', 'vm', 7930, '', '2027-01-10 03:16:09.995521+00', '2027-01-10 03:16:10.105581+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 3, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["topic \"ackafter-test-LKFKC75PE4QK2L22CYCXDD4DR2\" with the group \"ackafter-test-XA45VEWRV4OOCN2WC7SHPUXAHJ\" at 127.0.0.1:29383"], "recent_handled": 3, "succeeded_seconds": 0}'),
	('kafka', 'Z3ATDZMR56FJ7U4HNIE7B2D5WX', 'runner', 'vm', 7938, '', '2027-01-10 03:16:10.146234+00', '2027-01-10 03:16:10.218388+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["topic \"ackafter-test-LKFKC75PE4QK2L22CYCXDD4DR2\" with the group \"ackafter-test-XA45VEWRV4OOCN2WC7SHPUXAHJ\" at 127.0.0.1:29383"], "recent_handled": 0}');
SELECT pg_catalog.setval('stored_format.failed_messages_sequence_seq', 14, true);
SELECT pg_catalog.setval('stored_format.operator_actions_id_seq', 14, true);
SELECT pg_catalog.setval('stored_format.outbox_scheduled_seq_seq', 6, true);
SELECT pg_catalog.setval('stored_format.outbox_seq_seq', 21, true);
SELECT pg_catalog.setval('stored_format.timeline_id_seq', 1, true);
SELECT pg_catalog.setval('stored_format.webhook_deliveries_seq_seq', 2, true);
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
CREATE INDEX failed_messages_lost_call ON stored_format.failed_messages USING btree (lost_call) WHERE lost_call;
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
CREATE INDEX outbox_scheduled_value ON stored_format.outbox_scheduled USING btree (sha256(payload));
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
