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
	('shop', 'pay', 'created', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'completed', 201, '{"Location": ["/payments/created"]}', '\x6372656174656400ff', '/payments/created', NULL, NULL, '2027-01-09 19:28:04.570389+00', '2027-01-12 19:28:04.570389+00', '2027-04-09 19:28:04.570389+00', NULL),
	('shop', 'pay', 'declined', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'failed', 402, '{"Location": ["/payments/declined"]}', '\x6465636c696e656400ff', '/payments/declined', NULL, NULL, '2027-01-09 19:28:04.573358+00', '2027-01-12 19:28:04.573358+00', '2027-04-09 19:28:04.573358+00', true),
	('shop', 'pay', 'pending', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'pending', 202, '{"Location": ["/payments/pending"]}', '\x70656e64696e6700ff', '/payments/pending', NULL, NULL, '2027-01-09 19:28:04.575065+00', '2027-01-12 19:28:04.575065+00', '2027-04-09 19:28:04.575065+00', false);
INSERT INTO stored_format.checkpoints VALUES
	('kafka', 'ackafter-test-P3VBN42EWZABDSE5YY6XZROEML', 'ackafter-test-GCWLRCZBC43C5GVTXCZQXYYW53', 'sQ_6mpRhSeuN-E9RUEArvQ', 0, 1799522894124457, 2, '2027-01-09 19:28:14.141201+00', '', NULL, NULL, '1799517357674749 base/5/424229', '2027-01-09 19:28:14.114296+00', false, NULL, NULL, NULL, NULL, NULL),
	('kafka', 'ackafter-test-P3VBN42EWZABDSE5YY6XZROEML', 'ackafter-test-GCWLRCZBC43C5GVTXCZQXYYW53', 'sQ_6mpRhSeuN-E9RUEArvQ', 1, 1799522894115457, 1, '2027-01-09 19:28:14.141201+00', '', NULL, NULL, '1799517357674749 base/5/424229', '2027-01-09 19:28:14.113416+00', false, NULL, NULL, NULL, NULL, NULL);
INSERT INTO stored_format.discarded_messages VALUES
	('billing', 'discarded', '2027-01-09 19:28:04.314925+00', 'test order', 'permanent', 'permanent: account 42 is closed', 1, '2027-01-09 19:27:59.309268+00', '2027-01-09 19:27:59.309268+00', 'order', '', '\x646973636172646564', '\x64697363617264656400ff', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-09 19:27:59.307485+00', 'memory/0@2', '{"raw": "priority 5", "time": "2027-01-09T19:27:59.307485286Z", "discard_sequence": 2}', NULL, NULL, NULL);
INSERT INTO stored_format.duplicate_ages VALUES
	('billing', '2027-01-09', '00:00:01', 1, '00:00:00.025341');
INSERT INTO stored_format.entity_versions VALUES
	('orders', 'order/1', 7, 0, '2027-01-09 19:28:04.642726+00');
INSERT INTO stored_format.failed_messages OVERRIDING SYSTEM VALUE VALUES
	('billing', 'edited', 'permanent', 'permanent: account 42 is closed', 1, 0, '2027-01-09 19:27:59.297038+00', '2027-01-09 19:27:59.297038+00', '2027-01-09 19:28:04.311773+00', 'order', '', '\x656469746564', '\x636f72726563746564', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-09 19:27:59.293936+00', 'memory/0@1', 1, 'permanent: account * is closed', NULL, '{"raw": "priority 5", "time": "2027-01-09T19:27:59.293936832Z"}', NULL, NULL, NULL, 'permanent: account * is closed', NULL, NULL, NULL, 0),
	('ackafter.outbox', 'first', 'failed', 'mailbox full', 1, 0, '2027-01-09 19:28:04.359058+00', '2027-01-09 19:28:04.359058+00', '2027-01-10 20:30:16.051763+00', '', 'mail', '\x6b', '\x6669727374', '{}', '{}', '2027-01-09 19:28:04.319667+00', 'outbox/8@2', 3, 'mailbox full', NULL, NULL, 'first', 4281148500218023640, NULL, 'mailbox full', NULL, NULL, NULL, 0),
	('ackafter.outbox', 'second', 'behind', 'an earlier event with its topic and key is being retried', 0, 0, '2027-01-09 19:28:04.44034+00', '2027-01-09 19:28:04.44034+00', NULL, '', 'mail', '\x6b', '\x7365636f6e64', '{}', '{}', '2027-01-09 19:28:04.408561+00', 'outbox/8@3', 4, 'an earlier event with its topic and key is being retried', NULL, NULL, 'second', 4281148500218023640, NULL, 'an earlier event with its topic and key is being retried', NULL, NULL, NULL, 0),
	('orders', 'charge-unbooked', 'failed', 'the ledger is closed', 3, 0, '2027-01-09 19:28:09.606471+00', '2027-01-09 19:28:09.606471+00', '2027-01-09 19:29:09.335473+00', 'charge', 'orders', '\x756e626f6f6b6564', '\x7b224f72646572223a22756e626f6f6b6564222c2243656e7473223a3235307d', '{}', '{}', '2027-01-09 19:28:09.203903+00', 'ackafter.outbox/orders #2', 5, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-09 19:29:09.335473+00', 0),
	('orders', 'charge-unanswered', 'failed', 'steps: "charge" of "orders" "charge-unanswered": timeout', 3, 0, '2027-01-09 19:28:09.666758+00', '2027-01-09 19:28:09.666758+00', '2027-01-09 19:29:06.438019+00', 'charge', 'orders', '\x756e616e737765726564', '\x7b224f72646572223a22756e616e737765726564222c2243656e7473223a3235307d', '{}', '{}', '2027-01-09 19:28:09.20451+00', 'ackafter.outbox/orders #3', 6, 'steps: * of * *: timeout', NULL, NULL, NULL, NULL, NULL, 'steps: "charge" of * *: timeout', NULL, NULL, '2027-01-09 19:29:06.438019+00', 0),
	('transfers', 'pay-unanswered', 'failed', 'steps: "pay" of "transfers" "pay-unanswered": timeout', 3, 0, '2027-01-09 19:28:13.051372+00', '2027-01-09 19:28:13.051372+00', '2027-01-09 19:29:08.8976+00', 'pay', 'transfers', '\x756e616e737765726564', '\x7b224f72646572223a22756e616e737765726564222c22436f6465223a22227d', '{}', '{}', '2027-01-09 19:28:12.702046+00', 'ackafter.outbox/transfers #4', 7, 'steps: * of * *: timeout', NULL, NULL, NULL, NULL, NULL, 'steps: "pay" of * *: timeout', NULL, NULL, '2027-01-09 19:29:08.8976+00', 0),
	('transfers', 'pay-unbooked', 'failed', 'the ledger is closed', 3, 0, '2027-01-09 19:28:13.101751+00', '2027-01-09 19:28:13.101751+00', '2027-01-09 19:29:07.510522+00', 'pay', 'transfers', '\x756e626f6f6b6564', '\x7b224f72646572223a22756e626f6f6b6564222c22436f6465223a22227d', '{}', '{}', '2027-01-09 19:28:12.702046+00', 'ackafter.outbox/transfers #6', 8, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-09 19:29:07.510522+00', 0),
	('transfers', 'pay-stolen', 'failed', 'the ledger is closed', 3, 0, '2027-01-09 19:28:13.116728+00', '2027-01-09 19:28:13.116728+00', '2027-01-09 19:29:12.403037+00', 'pay', 'transfers', '\x73746f6c656e', '\x7b224f72646572223a2273746f6c656e222c22436f6465223a22227d', '{}', '{}', '2027-01-09 19:28:12.702046+00', 'ackafter.outbox/transfers #1', 10, 'the ledger is closed', NULL, NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, NULL, '2027-01-09 19:29:12.403037+00', 0),
	('transfers', 'mail-lost', 'failed', 'the ledger is closed', 4, 0, '2027-01-09 19:28:13.110194+00', '2027-01-09 19:28:13.857061+00', '2027-01-09 19:29:09.694056+00', 'mail', 'transfers', '\x6c6f7374', '\x7b224f72646572223a226c6f7374222c22436f6465223a22227d', '{}', '{}', '2027-01-09 19:28:12.702046+00', 'ackafter.outbox/transfers #2', 9, 'the ledger is closed', '[{"at": "2027-01-09T19:28:13.110194+00:00", "error": "steps: \"mail\" of \"transfers\" \"mail-lost\": timeout", "attempt": 3}]', NULL, NULL, NULL, NULL, 'the ledger is closed', NULL, '2027-01-09 19:29:28.850128+00', '2027-01-09 19:29:09.694056+00', 0);
INSERT INTO stored_format.features VALUES
	('features', 1, NULL, '2027-01-09 19:27:58.907808+00'),
	('operators', 1, NULL, '2027-01-09 19:27:58.91328+00'),
	('properties', 1, NULL, '2027-01-09 19:27:58.920776+00'),
	('webhooks', 1, NULL, '2027-01-09 19:27:58.924722+00'),
	('retention', 1, NULL, '2027-01-09 19:27:58.935609+00'),
	('duplicates', 1, NULL, '2027-01-09 19:27:58.944342+00'),
	('outbox', 1, NULL, '2027-01-09 19:27:58.951755+00'),
	('idempotency', 1, NULL, '2027-01-09 19:27:58.960476+00'),
	('steps', 1, NULL, '2027-01-09 19:27:58.967901+00'),
	('steps_fingerprint', 1, NULL, '2027-01-09 19:27:58.975643+00'),
	('outbox_leases', 1, NULL, '2027-01-09 19:27:58.978591+00'),
	('outbox_scheduled', 1, NULL, '2027-01-09 19:27:58.985517+00'),
	('timeline', 1, NULL, '2027-01-09 19:27:58.990422+00'),
	('diagnostics', 1, NULL, '2027-01-09 19:27:58.997707+00'),
	('steps_origin', 1, NULL, '2027-01-09 19:27:59.005326+00'),
	('entity_versions', 1, NULL, '2027-01-09 19:27:59.012857+00'),
	('citus', 1, NULL, '2027-01-09 19:27:59.02+00'),
	('retention_progress', 1, NULL, '2027-01-09 19:27:59.026776+00'),
	('retention_clock', 1, NULL, '2027-01-09 19:27:59.030107+00'),
	('steps_users', 1, NULL, '2027-01-09 19:27:59.032988+00'),
	('checkpoints', 1, NULL, '2027-01-09 19:27:59.036419+00'),
	('outbox_cancel', 1, NULL, '2027-01-09 19:27:59.040786+00'),
	('workers', 1, NULL, '2027-01-09 19:27:59.045082+00'),
	('first_run', 1, NULL, '2027-01-09 19:27:59.052852+00'),
	('outbox_topics', 1, NULL, '2027-01-09 19:27:59.05674+00'),
	('failed_topics', 1, NULL, '2027-01-09 19:27:59.062255+00'),
	('citus_reschedule', 1, NULL, '2027-01-09 19:27:59.06755+00'),
	('citus_publication', 1, NULL, '2027-01-09 19:27:59.072139+00'),
	('replays', 1, NULL, '2027-01-09 19:27:59.075755+00'),
	('steps_uses', 1, NULL, '2027-01-09 19:27:59.07913+00'),
	('worker_delay', 1, NULL, '2027-01-09 19:27:59.084928+00'),
	('periodic_jobs', 1, NULL, '2027-01-09 19:27:59.088085+00'),
	('periodic_status', 1, NULL, '2027-01-09 19:27:59.09395+00'),
	('lost_calls', 1, NULL, '2027-01-09 19:27:59.098055+00'),
	('recoveries', 1, NULL, '2027-01-09 19:27:59.10193+00'),
	('recovery_pauses', 1, NULL, '2027-01-09 19:27:59.10484+00'),
	('steps_released', 1, NULL, '2027-01-09 19:27:59.108212+00'),
	('failed_released', 1, NULL, '2027-01-09 19:27:59.111399+00'),
	('outbox_cancel_value', 1, NULL, '2027-01-09 19:27:59.115263+00'),
	('failed_ahead', 1, NULL, '2027-01-09 19:27:59.119594+00');
INSERT INTO stored_format.horizons VALUES
	('billing', '168:00:00', '2027-01-09 19:27:59.25345+00'),
	('shop', '168:00:00', '2027-01-09 19:28:04.489305+00'),
	('shipping', '168:00:00', '2027-01-09 19:28:04.839971+00'),
	('jobs', '719:59:59', '2027-01-09 19:28:05.148069+00'),
	('tickets', '168:00:00', '2027-01-09 19:28:05.319377+00'),
	('orders', '719:59:59', NULL),
	('transfers', '719:59:59', '2027-01-09 19:28:12.787745+00'),
	('kafka', '00:00:00', '2027-01-09 19:28:14.050341+00');
INSERT INTO stored_format.operator_actions OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-09 19:27:59.144635+00', 'postgres', 'retention', '', '', 'processed: forever -> 30d', NULL, NULL, NULL),
	(2, '2027-01-09 19:28:04.314555+00', 'on-call', 'edit', 'billing', 'edited', 'wrong account', '\x65646974656400ff', NULL, '\x636f72726563746564'),
	(3, '2027-01-09 19:28:04.314925+00', 'on-call', 'discard', 'billing', 'discarded', 'test order', NULL, NULL, NULL),
	(4, '2027-01-09 19:28:04.88439+00', 'on-call', 'pause', 'shipping', '', 'the carrier is down', NULL, NULL, NULL),
	(5, '2027-01-09 19:28:04.973564+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/jobs: forever -> 30d', NULL, NULL, NULL),
	(6, '2027-01-09 19:28:04.973564+00', 'postgres', 'retention', '', '', 'subscriber:jobs: forever -> 30d', NULL, NULL, NULL),
	(7, '2027-01-09 19:28:05.572855+00', 'root', 'resolve', '', '', 'step "charge" of "plain" in scope "notes": {"ID":"ch_1","amount":1250}', NULL, NULL, NULL),
	(8, '2027-01-09 19:28:05.648829+00', 'root', 'resolve', '', '', 'step "charge" of "strict" in scope "notes": {"ID":"ch_1","amount":1250}', NULL, NULL, NULL),
	(9, '2027-01-09 19:28:09.242538+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/orders: forever -> 30d', NULL, NULL, NULL),
	(10, '2027-01-09 19:28:09.242538+00', 'postgres', 'retention', '', '', 'subscriber:orders: forever -> 30d', NULL, NULL, NULL),
	(11, '2027-01-09 19:28:12.739189+00', 'postgres', 'retention', '', '', 'subscriber:ackafter.outbox/transfers: forever -> 30d', NULL, NULL, NULL),
	(12, '2027-01-09 19:28:12.739189+00', 'postgres', 'retention', '', '', 'subscriber:transfers: forever -> 30d', NULL, NULL, NULL);
INSERT INTO stored_format.outbox OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-09 19:27:59.286098+00', 12, 'ledger', '55dbd3a8-26ce-8c32-ab05-fadbc086db4d', 'orders', 'k', 'booked', '\x7061696400ff', NULL, '{x-tenant}', '{"\\xc3bc00"}'),
	(4, '2027-01-09 19:28:04.642726+00', 12, 'slow', 'slow', 'orders', 'k', 'paid', '\x6c6561736564', NULL, NULL, NULL),
	(11, '2027-01-09 19:28:09.702987+00', 12, 'orders', 'charge-unread', 'orders', 'unread', 'charge', '\x7b224f72646572223a22756e72656164222c2243656e7473223a3235307d', NULL, NULL, NULL);
INSERT INTO stored_format.outbox_leases VALUES
	('slow', 12, 'KUEO3POSQLJPTIKS5KT4UOHTOG', 1, '{4706997435521276332}', '2027-01-09 19:28:09.744974+00');
INSERT INTO stored_format.outbox_scheduled OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-09 19:58:04.645051+00', 12, 'slow', 'reminder', 'orders', 'k', 'expired', '\x64756500ff', NULL, NULL, NULL),
	(5, '2027-01-09 19:38:09.704562+00', 6, 'orders', 'expire/5371659e-c9b7-87c2-bc3e-d617247528d6', 'orders', 'paid', 'expire', '\x227061696422', NULL, NULL, NULL),
	(6, '2027-01-09 19:38:09.704562+00', 4, 'orders', 'expire/72f9a290-0116-8020-b142-24bfa7aed3b8', 'orders', 'abandoned', 'expire', '\x226162616e646f6e656422', NULL, NULL, NULL);
INSERT INTO stored_format.pauses VALUES
	('shipping', '', 'the carrier is down', 'on-call', '2027-01-09 19:28:04.88439+00', NULL);
INSERT INTO stored_format.periodic_jobs VALUES
	('jobs', 'invoices', '2027-01-09 19:28:00.094199+00', '03:00:00', '2027-01-09 20:00:00+00', '{"2027-01-09 16:00:00+00","2027-01-09 15:00:00+00","2027-01-09 14:00:00+00"}', false, NULL);
INSERT INTO stored_format.processed_messages VALUES
	('billing', 'paid', '2027-01-09 19:27:59.286098+00', '\x1898bee751cee97982c781653844c25b'),
	('billing', 'edited', '2027-01-09 19:27:59.295769+00', '\xf65725b1ab38f1ccc9b7f4290e128dc5'),
	('billing', 'discarded', '2027-01-09 19:27:59.308847+00', '\x8223466e7bce0ff2d89c714fd7216541'),
	('ackafter.outbox', 'first', '2027-01-09 19:28:04.354556+00', NULL),
	('ackafter.outbox', 'second', '2027-01-09 19:28:04.434453+00', NULL),
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '2027-01-09 19:28:04.514284+00', '\x4e724e52bbea531d46b651e9fbde7e9d'),
	('orders', 'newer', '2027-01-09 19:28:04.642726+00', NULL),
	('jobs', 'invoices-2027-01-09T17:00:00Z', '2027-01-09 19:28:05.188474+00', '\x0ca287b9e301dc5494a963b4424d15e5'),
	('jobs', 'invoices-2027-01-09T18:00:00Z', '2027-01-09 19:28:05.203274+00', '\x15241b7d08694833b89a7b7477b5d371'),
	('jobs', 'invoices-2027-01-09T19:00:00Z', '2027-01-09 19:28:05.207398+00', '\x13c05e355329ae145c488fd056ebb180'),
	('tickets', 'booked', '2027-01-09 19:28:05.382719+00', '\xe3b0c44298fc1c149afbf4c8996fb924'),
	('tickets', 'abandoned', '2027-01-09 19:28:05.410617+00', '\xe3b0c44298fc1c149afbf4c8996fb924'),
	('orders', 'charge-paid', '2027-01-09 19:28:09.397167+00', '\x88db24625d180838425087f7d9056ffb'),
	('orders', 'charge-unbooked', '2027-01-09 19:28:09.605218+00', '\x6280f492d902bbf5c9738ca4d14d21f5'),
	('orders', 'charge-unanswered', '2027-01-09 19:28:09.666297+00', '\x66307cc395c38258938ff68a68f3b5c4'),
	('transfers', 'pay-paid', '2027-01-09 19:28:12.942811+00', '\x774b41b0469edd758a96271e040265ac'),
	('transfers', 'pay-needless', '2027-01-09 19:28:12.948441+00', '\xda829c6aae466b2b10d7be178706afe8'),
	('transfers', 'pay-unanswered', '2027-01-09 19:28:13.050486+00', '\x46263bc813b97b1a275ddadcf779e209'),
	('transfers', 'pay-unbooked', '2027-01-09 19:28:13.101433+00', '\x8af3a77818c45e6baa8c805eebfe57a0'),
	('transfers', 'mail-lost', '2027-01-09 19:28:13.109937+00', '\x1a5a0b675f0f319030e7111cf9fca355'),
	('transfers', 'pay-stolen', '2027-01-09 19:28:13.115835+00', '\x065f64272fcdf8ed43f6857f247371f0'),
	('kafka', 'c', '2027-01-09 19:28:14.129584+00', '\x2e7d2c03a9507ae265ecf5b5356885a5'),
	('kafka', 'a', '2027-01-09 19:28:14.13494+00', '\xca978112ca1bbdcafac231b39a23dc4d'),
	('kafka', 'b', '2027-01-09 19:28:14.13566+00', '\x3e23e8160039594a33894f6564e1b134');
INSERT INTO stored_format.redeliveries VALUES
	('billing', 'paid', 1, '2027-01-09 19:28:04.27512+00');
INSERT INTO stored_format.retention VALUES
	('confirmed', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('processed', '720:00:00', NULL, '2027-01-09 19:27:59.206427+00', '{}', '2027-01-09 19:27:59.172605+00', NULL, NULL),
	('subscriber:jobs', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/jobs', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:orders', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/orders', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:transfers', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL),
	('subscriber:ackafter.outbox/transfers', '720:00:00', NULL, NULL, '{}', NULL, NULL, NULL);
INSERT INTO stored_format.schema_version VALUES
	(1, '2027-01-09 19:27:58.880538+00'),
	(2, '2027-01-09 19:27:58.893665+00');
INSERT INTO stored_format.step_uses VALUES
	('35e4a5d5-3790-8c61-87fa-1debfdc166ce', 'done', false, 'tickets', 'abandoned', 'charge'),
	('8d846196-aa67-87d4-81fa-247ead2f9591', 'done', false, 'tickets', 'booked', 'charge'),
	('8d846196-aa67-87d4-81fa-247ead2f9591', 'done', true, NULL, NULL, NULL),
	('3eab516e-c3bb-87dd-8742-c4bf239e0388', 'done', false, 'orders', 'charge-paid', 'charge'),
	('b2575f8f-52b3-8ac4-9d58-03b429c3c5da', 'done', false, 'orders', 'charge-unanswered', 'charge'),
	('6e4ec40b-a686-8b2e-b508-b6e29b5d24b5', 'done', false, 'orders', 'charge-unbooked', 'charge'),
	('3eab516e-c3bb-87dd-8742-c4bf239e0388', 'done', true, NULL, NULL, NULL),
	('b2575f8f-52b3-8ac4-9d58-03b429c3c5da', 'done', false, 'orders', 'charge-unanswered', 'charge'),
	('b2575f8f-52b3-8ac4-9d58-03b429c3c5da', 'done', false, 'orders', 'charge-unanswered', 'charge'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('5d9e5795-703b-8838-85c7-3a26f12dcd65', 'done', false, 'transfers', 'pay-stolen', 'command.Prepare'),
	('213c9877-8c9c-893e-b287-a16bd26df742', 'done', false, 'transfers', 'pay-unanswered', 'command.Prepare'),
	('0ebf3d53-7ab3-8b3e-b642-56794dee6029', 'done', false, 'transfers', 'pay-paid', 'command.Prepare'),
	('f85fbbc5-4b5d-82d4-85fd-5c6115364b88', 'done', false, 'transfers', 'pay-paid', 'pay'),
	('22243300-a5c8-8f8c-843c-54435f0d7ca5', 'done', false, 'transfers', 'pay-unanswered', 'pay'),
	('35b4edba-3dd4-83d3-a791-cc650511de57', 'done', false, 'transfers', 'pay-needless', 'command.Prepare'),
	('0ebf3d53-7ab3-8b3e-b642-56794dee6029', 'done', true, NULL, NULL, NULL),
	('f85fbbc5-4b5d-82d4-85fd-5c6115364b88', 'done', true, NULL, NULL, NULL),
	('35b4edba-3dd4-83d3-a791-cc650511de57', 'done', true, NULL, NULL, NULL),
	('83a7899f-039d-8ccb-b4aa-8b236e392f3f', 'done', false, 'transfers', 'pay-unbooked', 'command.Prepare'),
	('90090864-2fee-8590-a391-1f11a7db00b0', 'done', false, 'transfers', 'pay-unbooked', 'pay'),
	('22243300-a5c8-8f8c-843c-54435f0d7ca5', 'done', false, 'transfers', 'pay-unanswered', 'pay'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('22243300-a5c8-8f8c-843c-54435f0d7ca5', 'done', false, 'transfers', 'pay-unanswered', 'pay'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail'),
	('decb702d-02f2-81b6-a50e-35f3fbfd9922', 'done', false, 'transfers', 'mail-lost', 'mail');
INSERT INTO stored_format.steps VALUES
	('billing', 'order-1', 'done', 'done', 'd0ebbb8c-d805-8cee-a7b2-562e91dc6bf6', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420646f6e6522', NULL, 2, '2027-01-09 19:28:04.595483+00', '2027-01-09 19:29:34.595496+00', '2027-01-09 19:28:04.599072+00', '2027-04-09 19:28:04.599072+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'started', 'started', 'b8fb4588-c895-8176-8c91-fd1a7eb013f4', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'timeout', 2, '2027-01-09 19:28:04.60142+00', '2027-01-09 19:29:34.601432+00', NULL, NULL, '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'unsent', 'unsent', '730603dd-d4bb-802f-921c-2fa1c07070bb', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'not sent: timeout', 2, '2027-01-09 19:28:04.603481+00', '2027-01-09 19:29:34.603485+00', '2027-01-09 19:28:04.603946+00', '2027-04-09 19:28:04.603946+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'refused', 'refused', 'c0ea60bd-d4b7-8e26-98d7-138ee4b34f98', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'refused: declined', 2, '2027-01-09 19:28:04.605278+00', '2027-01-09 19:29:34.605282+00', '2027-01-09 19:28:04.605682+00', '2027-04-09 19:28:04.605682+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'undone', 'undone', 'd067dfd5-88ce-84c8-8ecf-803911783c38', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f6e6522', NULL, 5, '2027-01-09 19:28:04.607846+00', '2027-01-09 19:29:34.60832+00', '2027-01-09 19:28:04.609521+00', '2027-04-09 19:28:04.609521+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'undoing', 'undoing', 'ac5b6d5d-bca0-8fc8-b122-42debb640aaa', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f696e6722', 'compensation sent with the key 19cd8723-4911-8bc2-a8a7-b41c3a8c4842: timeout', 5, '2027-01-09 19:28:04.611244+00', '2027-01-09 19:29:34.611609+00', NULL, NULL, '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('tickets', 'abandoned', 'charge', 'done', '35e4a5d5-3790-8c61-87fa-1debfdc166ce', NULL, '\x227265636569707422', NULL, 2, '2027-01-09 19:28:05.375292+00', '2027-01-09 19:29:35.375306+00', '2027-01-09 19:28:05.379445+00', '2027-04-09 19:28:05.379445+00', NULL, 'f5794d22-f5be-8ab0-bf6d-f76327e02e0f', 'tickets', 'abandoned', NULL, NULL, '[{"id": "abandoned", "name": "tickets", "independent": true}]', NULL, NULL),
	('tickets', 'booked', 'charge', 'done', '8d846196-aa67-87d4-81fa-247ead2f9591', NULL, '\x227265636569707422', NULL, 2, '2027-01-09 19:28:05.385558+00', '2027-01-09 19:29:35.38557+00', '2027-01-09 19:28:05.386206+00', '2027-04-09 19:28:05.386206+00', NULL, 'b668d09b-fcac-8d5e-96e5-8e10556ae308', 'tickets', 'booked', NULL, NULL, '[{"id": "booked", "name": "tickets", "independent": true}]', NULL, NULL),
	('orders', 'charge-unbooked', 'charge', 'done', '6e4ec40b-a686-8b2e-b508-b6e29b5d24b5', '\x6280f492d902bbf5c9738ca4d14d21f504ea5c5e16363527ad9f858b1a445c41', '\x226368617267652d756e626f6f6b656422', NULL, 2, '2027-01-09 19:28:09.404736+00', '2027-01-09 19:29:39.404744+00', '2027-01-09 19:28:09.408355+00', '2027-04-09 19:28:09.408355+00', '\xa585946bc4b0196f8d0654afcb32836f20255a936a47ece26e6f9fee2ae0ede1', '7efff8f4-1f7c-8e3a-b430-9788d6025981', 'orders', 'charge-unbooked', NULL, NULL, NULL, NULL, NULL),
	('notes', 'plain', 'charge', 'done', 'ce764ad5-c84a-85ae-b0bd-dbb313be2979', NULL, '\x7b224944223a2263685f31222c22616d6f756e74223a313235307d', 'result entered by an operator', 3, '2027-01-09 19:28:05.486555+00', '2027-01-09 19:28:05.506949+00', '2027-01-09 19:28:05.569277+00', '2027-04-09 19:28:05.569277+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('notes', 'strict', 'charge', 'done', 'a8cfc6f5-6700-8b98-a2c0-aa5a66e3b2a5', NULL, '\x7b224944223a2263685f31222c22616d6f756e74223a313235307d', ' (strict); result entered by an operator', 3, '2027-01-09 19:28:05.492179+00', '2027-01-09 19:28:05.506949+00', '2027-01-09 19:28:05.645134+00', '2027-04-09 19:28:05.645134+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	('orders', 'charge-paid', 'charge', 'done', '3eab516e-c3bb-87dd-8742-c4bf239e0388', '\x88db24625d180838425087f7d9056ffb9341cb2ea115bf5e00b6b529bb4f32ec', '\x226368617267652d7061696422', NULL, 2, '2027-01-09 19:28:09.375672+00', '2027-01-09 19:29:39.375684+00', '2027-01-09 19:28:09.38087+00', '2027-04-09 19:28:09.38087+00', '\x3927e659ac44784f438e93a60c4f58acb0e6a7952169f0c50dc92ddbd08c2b82', '7176bad3-f8e8-8e1d-acf1-6a910d261e93', 'orders', 'charge-paid', NULL, NULL, NULL, 'OCACQMEEOX3COVSCEN4MMBF7I4', '2027-01-09 19:28:39.375684+00'),
	('transfers', 'pay-stolen', 'pay', 'refused', 'a43eb797-fc2b-8fe8-a754-d90d0dfd861c', '\x069380afb0a311e0eae9dae2a93b62063aecb516738228396075eb22783fdcc3', NULL, 'refused: declined: the card is stolen', 2, '2027-01-09 19:28:12.91223+00', '2027-01-09 19:29:42.912238+00', '2027-01-09 19:28:12.917272+00', '2027-04-09 19:28:12.917272+00', '\x743e40011bc8903e0ac23d43e34d233dcf0c404456e90766f2cf92c9f192c9a7', '9a48c239-ea47-8437-8353-5c5857ab9a23', 'transfers', 'pay-stolen', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'mail-lost', 'mail', 'refused', 'decb702d-02f2-81b6-a50e-35f3fbfd9922', '\xf2ff303503884279c2f30fabfe5ce6feb07e0c2e1a3af20790e169a3d3c5b68e', NULL, 'refused: the command has given up: timeout (a call may have had an effect)', 9, '2027-01-09 19:28:12.885723+00', '2027-01-09 19:29:43.850689+00', '2027-01-09 19:28:13.854207+00', '2027-04-09 19:28:13.854207+00', '\x19608d1a66ccd85f4c46339995373da08db0b308cc85a44c43c314ac9b642336', '90fd4637-07c5-889b-ba59-76b5eb3c758d', 'transfers', 'mail-lost', NULL, NULL, '[{"id": "mail-lost", "name": "transfers", "independent": true}]', NULL, NULL),
	('orders', 'charge-unanswered', 'charge', 'started', 'b2575f8f-52b3-8ac4-9d58-03b429c3c5da', '\x66307cc395c38258938ff68a68f3b5c4b5ec2669c2167147773ee29ec4db60ea', NULL, 'timeout', 6, '2027-01-09 19:28:09.402246+00', '2027-01-09 19:29:39.66204+00', NULL, NULL, '\x989d599fb4235f2d6b43889bbc337708051b2a167814cfb153b42f19d93f5e9d', '64d92fe8-88f1-8d86-b204-ea3b5dcaacf2', 'orders', 'charge-unanswered', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-needless', 'command.Prepare', 'done', '35b4edba-3dd4-83d3-a791-cc650511de57', '\xccebdf8ddc7c94a839f31f6efc9882dc5419b7746b2baca5af131e983aa9124e', '\x7b2263616c6c223a66616c73652c2276616c7565223a7b224f72646572223a226e6565646c657373222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-09 19:28:12.939583+00', NULL, '2027-01-09 19:28:12.939583+00', '2027-04-09 19:28:12.939583+00', '\x0ba11f03f121b581a4bb18e4e235c35fe9502ad889d70d781a3abb1dc4550f37', '79726513-0194-82e2-93ea-8a3181bcd785', 'transfers', 'pay-needless', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-stolen', 'command.Prepare', 'done', '5d9e5795-703b-8838-85c7-3a26f12dcd65', '\x9bd7a38cce6d4599f30be4188fdac42186cc3ae62e7afd3d2c9e160593d64d85', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a2273746f6c656e222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-09 19:28:12.896964+00', NULL, '2027-01-09 19:28:12.896964+00', '2027-04-09 19:28:12.896964+00', '\x53c9fdf77073fb6bbd5e4378c764f72295d8b880009fb31b59df61512e79f691', '9a48c239-ea47-8437-8353-5c5857ab9a23', 'transfers', 'pay-stolen', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-unanswered', 'command.Prepare', 'done', '213c9877-8c9c-893e-b287-a16bd26df742', '\xef7f6d03d0a17ef41d7ef56fd34a1f8080555aa5c31d45100e085c97708fc878', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a22756e616e737765726564222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-09 19:28:12.900862+00', NULL, '2027-01-09 19:28:12.900862+00', '2027-04-09 19:28:12.900862+00', '\x139897b2102027537032ab8546621599c2ec8d81719aa46587305c245d1fa9b0', 'e59178c8-dcfa-80a8-b527-7ba763f724e6', 'transfers', 'pay-unanswered', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-paid', 'command.Prepare', 'done', '0ebf3d53-7ab3-8b3e-b642-56794dee6029', '\x01afdfcd6e914dcf327939596d1d285651853cd9f242bf3e48bbb7b1c593e750', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a2270616964222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-09 19:28:12.902676+00', NULL, '2027-01-09 19:28:12.902676+00', '2027-04-09 19:28:12.902676+00', '\x3247efdf38b909f618d8413c9ea8f7d62dd1211034f2cf4037e18119535deced', '2bd6d0b6-adc1-80a0-a08c-0405a974f403', 'transfers', 'pay-paid', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-paid', 'pay', 'done', 'f85fbbc5-4b5d-82d4-85fd-5c6115364b88', '\x395094d3c5f668bdb68003e07b112576b47f970e51c4446cde221003cfcdbc02', '\x227472616e736665722d7061696422', NULL, 2, '2027-01-09 19:28:12.915417+00', '2027-01-09 19:29:42.91543+00', '2027-01-09 19:28:12.940935+00', '2027-04-09 19:28:12.940935+00', '\x9b07f4121ce5237c81107226fb95cc35a954bd64d157b4f5ca48f8ba0d2ccc2a', '2bd6d0b6-adc1-80a0-a08c-0405a974f403', 'transfers', 'pay-paid', NULL, NULL, NULL, 'JGFSYN6BZTLKAADMUVDX3PQWSY', '2027-01-09 19:28:42.91543+00'),
	('transfers', 'pay-unbooked', 'command.Prepare', 'done', '83a7899f-039d-8ccb-b4aa-8b236e392f3f', '\xd30400346d343e12cb7312fdc099ae680c303db8d8df249cc5fed84d5c6303f5', '\x7b2263616c6c223a747275652c2276616c7565223a7b224f72646572223a22756e626f6f6b6564222c22436f6465223a22636f64652d6f662d7772697465227d7d', NULL, 1, '2027-01-09 19:28:12.945657+00', NULL, '2027-01-09 19:28:12.945657+00', '2027-04-09 19:28:12.945657+00', '\x2d2feb0f6adee9a389e15b8d339bd801ff5579fada71ddce6c8beab8df17489d', 'a08e61ae-39b2-8ca8-8589-9a189165c966', 'transfers', 'pay-unbooked', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-unbooked', 'pay', 'done', '90090864-2fee-8590-a391-1f11a7db00b0', '\x893bd8ae93a1c436b00012022a5224e88a2b7016b6253ace75c188f8a787e4f5', '\x227472616e736665722d756e626f6f6b656422', NULL, 2, '2027-01-09 19:28:12.954617+00', '2027-01-09 19:29:42.954622+00', '2027-01-09 19:28:12.956569+00', '2027-04-09 19:28:12.956569+00', '\xa071d17e33b49ee33d2345234f5beff22e5ae733cf236761f4a7532ccb46e860', 'a08e61ae-39b2-8ca8-8589-9a189165c966', 'transfers', 'pay-unbooked', NULL, NULL, NULL, NULL, NULL),
	('transfers', 'pay-unanswered', 'pay', 'started', '22243300-a5c8-8f8c-843c-54435f0d7ca5', '\xac383327aa6d070e84b0fc5c316b1b82e7fb6002e26ea0ae0d616e01dc94e075', NULL, 'timeout', 6, '2027-01-09 19:28:12.922633+00', '2027-01-09 19:29:43.047226+00', NULL, NULL, '\x324829da03cb2e9b785933c6d81606c9ca96eb06bb19a4d5ef4ed20e86551656', 'e59178c8-dcfa-80a8-b527-7ba763f724e6', 'transfers', 'pay-unanswered', NULL, NULL, NULL, NULL, NULL);
INSERT INTO stored_format.ticks VALUES
	('2027-01-09 17:00:00+00'),
	('2027-01-09 18:00:00+00'),
	('2027-01-09 19:00:00+00');
INSERT INTO stored_format.timeline OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-09 19:28:04.651719+00', 'message', 'orders', '{531535979,-1885700438}', '[{"op":"fa0c191b-94da-86d5-ba09-7d8fbca09aef","id":"newer"}]');
INSERT INTO stored_format.webhook_deliveries OVERRIDING SYSTEM VALUE VALUES
	('shop', 2, '2027-01-09 19:28:04.563783+00', '2027-01-09 19:28:04.563681+00', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', 'order', '\x6b', '{"\\x61636b61667465722d70617468","\\x636f6e74656e742d74797065","\\x6964656d706f74656e63792d6b6579","\\x782d74656e616e74"}', '{"\\x2f7061796d656e7473","\\x6170706c69636174696f6e2f6a736f6e","\\x","\\x73686f70"}', '\x77616974696e67');
INSERT INTO stored_format.webhook_leases VALUES
	('shop', 'vm/28126/5BGNV5IMRN', '2027-01-09 19:28:04.560834+00', 1);
INSERT INTO stored_format.webhook_receipts VALUES
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '\x4e724e52bbea531d46b651e9fbde7e9d', '2027-01-09 19:28:04.475605+00'),
	('shop', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', '\x80cfa3e7f28dde4df64436b652230aff', '2027-01-09 19:28:04.563783+00');
INSERT INTO stored_format.worker_activity VALUES
	('2027-01-09 19:27:00+00', 'billing', 2, 2, 0, 0, NULL),
	('2027-01-09 19:27:00+00', 'ackafter.outbox', 0, 1, 0, 0, NULL),
	('2027-01-09 19:27:00+00', 'shop', 1, 0, 0, 0, NULL),
	('2027-01-09 19:27:00+00', 'ackafter.outbox/slow', 0, 0, 0, 0, NULL),
	('2027-01-09 19:27:00+00', 'shipping', 0, 0, 0, 0, NULL),
	('2027-01-09 19:27:00+00', 'jobs', 0, 0, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'jobs', 3, 0, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'ackafter.outbox/jobs', 3, 0, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'tickets', 2, 0, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'ackafter.outbox/orders', 3, 0, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'orders', 1, 2, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'ackafter.outbox/transfers', 6, 0, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'transfers', 2, 4, 0, 0, NULL),
	('2027-01-09 19:28:00+00', 'kafka', 3, 0, 0, 0, NULL);
INSERT INTO stored_format.workers VALUES
	('billing', 'W3CP4PVN6ACRXXZELT6WPBXJ4V', 'runner', 'vm', 28126, '', '2027-01-09 19:27:59.262013+00', '2027-01-09 19:28:04.307359+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 2, "handled": 2, "outflow": {"seconds": 3.97955495}, "duplicates": 1, "last_error": "permanent: account 42 is closed", "max_attempts": 7, "next_seconds": 6, "recent_failed": 2, "state_seconds": 0, "recent_handled": 1, "succeeded_seconds": 3.066833326}'),
	('ackafter.outbox', 'AQKYGFI3YESPFCLKJDRO77EEJK', 'dispatcher', 'vm', 28126, '', '2027-01-09 19:28:04.332421+00', '2027-01-09 19:28:04.406546+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 1, "outlet": "custom", "handled": 0, "outflow": {"seconds": 0}, "last_error": "mailbox full", "next_seconds": 6, "recent_failed": 1, "state_seconds": 0, "failed_targets": [{"seconds": 0.041779364}], "recent_handled": 0}'),
	('ackafter.outbox', 'YXLZE53ZUK5PLL7MG6CRPZCPMZ', 'dispatcher', 'vm', 28126, '', '2027-01-09 19:28:04.419522+00', '2027-01-09 19:28:04.473517+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "custom", "handled": 0, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "failed_targets": [{"seconds": 0.031868347}], "recent_handled": 0}'),
	('shop', '24Q4HLVHHERV6E3TXTY5XS3TZX', 'runner', 'vm', 28126, '', '2027-01-09 19:28:04.499363+00', '2027-01-09 19:28:04.562052+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 1, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["webhook \"shop\" in postgres.stored_format at 127.0.0.1:25456"], "recent_handled": 1, "succeeded_seconds": 0}'),
	('ackafter.outbox/slow', 'RKTTBXJN32UQX5QDF2GGDBHBEO', 'dispatcher', 'vm', 28166, '', '2027-01-09 19:28:04.681717+00', '2027-01-09 19:28:04.684244+00', 'starting', '{"rate": 0, "state": "starting", "failed": 0, "outlet": "custom", "handled": 0, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0.030578375, "recent_handled": 0}'),
	('shipping', 'P6F7AQBZRVW6PZZKF7QX3J6UEA', 'runner', 'vm', 28174, '', '2027-01-09 19:28:04.85231+00', '2027-01-09 19:28:04.886763+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}'),
	('jobs', '37ZZIXWPJ6SXKESBN4KPDZBKKT', 'runner', 'vm', 28181, '', '2027-01-09 19:28:04.9869+00', '2027-01-09 19:28:04.9869+00', 'stopped', '{"state": "stopped", "subscriptions": ["local destination \"jobs\""]}'),
	('jobs', 'RJC3LF5RMGEOUAIXFM7O2ZTR7L', 'runner', 'vm', 28181, '', '2027-01-09 19:28:04.997527+00', '2027-01-09 19:28:04.997527+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["local destination \"jobs\""], "recent_handled": 0}'),
	('ackafter.outbox/jobs', 'HVNPC5YLPCLK4OBRKI5UR5E2CN', 'dispatcher', 'vm', 28181, '', '2027-01-09 19:28:04.984587+00', '2027-01-09 19:28:05.008407+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 0, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}'),
	('jobs', 'JPJNAQIWN7H5JEJ57XXBZQTTUR', 'runner', 'vm', 28181, '', '2027-01-09 19:28:05.160502+00', '2027-01-09 19:28:05.248133+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 3, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["local destination \"jobs\""], "recent_handled": 3, "succeeded_seconds": 0}'),
	('ackafter.outbox/jobs', 'PGROVXAGJFG4ZDXL3F5CQS3MKJ', 'dispatcher', 'vm', 28181, '', '2027-01-09 19:28:05.088796+00', '2027-01-09 19:28:05.248119+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 3, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 3, "succeeded_seconds": 0}'),
	('tickets', 'PIW2ECO4LF7MW5WDRMROT2KEVF', 'runner', 'vm', 28201, '', '2027-01-09 19:28:05.331746+00', '2027-01-09 19:28:05.43517+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 2, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 2, "succeeded_seconds": 0}'),
	('orders', 'MR5HQGD3OUTGBUOJKH3HDJSRAH', 'runner', 'vm', 28265, '', '2027-01-09 19:28:09.256365+00', '2027-01-09 19:28:09.256365+00', 'stopped', '{"owner": {"service": "shop"}, "state": "stopped", "subscriptions": ["local destination \"orders\""]}'),
	('ackafter.outbox/orders', 'ARKQTKWDRNSOPUGCZ7ADEIU7ZK', 'dispatcher', 'vm', 28265, '', '2027-01-09 19:28:09.254177+00', '2027-01-09 19:28:09.699128+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 3, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 3, "succeeded_seconds": 0}'),
	('orders', 'KWFC4NPNEQYYVTBINPYQXZMOZI', 'runner', 'vm', 28265, '', '2027-01-09 19:28:09.308921+00', '2027-01-09 19:28:09.699167+00', 'stopped', '{"rate": 0, "owner": {"service": "shop"}, "state": "stopped", "failed": 2, "handled": 1, "outflow": {"seconds": 0}, "last_error": "steps: \"charge\" of \"orders\" \"charge-unanswered\": timeout", "max_attempts": 7, "next_seconds": 6, "recent_failed": 2, "state_seconds": 0, "subscriptions": ["local destination \"orders\""], "recent_handled": 1, "succeeded_seconds": 0}'),
	('transfers', 'NZZGH3YWJAVGOGUBLUS77NESML', 'runner', 'vm', 28315, '', '2027-01-09 19:28:12.753173+00', '2027-01-09 19:28:12.753173+00', 'stopped', '{"owner": {"service": "bank"}, "state": "stopped", "subscriptions": ["local destination \"transfers\""]}'),
	('ackafter.outbox/transfers', '2YNVJPC555VPJK5VINLNCIPWZE', 'dispatcher', 'vm', 28315, '', '2027-01-09 19:28:12.750124+00', '2027-01-09 19:28:13.901277+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "outlet": "local", "handled": 6, "outflow": {"seconds": 0}, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "recent_handled": 6, "succeeded_seconds": 0}'),
	('transfers', 'AEWJBFHVEPKYLV2X3B6OSP5P5I', 'runner', 'vm', 28315, '', '2027-01-09 19:28:12.801377+00', '2027-01-09 19:28:13.901419+00', 'stopped', '{"rate": 0, "owner": {"service": "bank"}, "state": "stopped", "failed": 4, "handled": 2, "outflow": {"seconds": 0}, "last_error": "the ledger is closed", "max_attempts": 7, "next_seconds": 6, "recent_failed": 4, "state_seconds": 0, "subscriptions": ["local destination \"transfers\""], "recent_handled": 2, "succeeded_seconds": 0}'),
	('kafka', '5HRGMYF6KM2JUPYW6JJMNQIMAO', 'runner', 'vm', 28340, '', '2027-01-09 19:28:14.070296+00', '2027-01-09 19:28:14.155409+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 3, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["topic \"ackafter-test-GCWLRCZBC43C5GVTXCZQXYYW53\" with the group \"ackafter-test-P3VBN42EWZABDSE5YY6XZROEML\" at 127.0.0.1:29101"], "recent_handled": 3, "succeeded_seconds": 0}'),
	('kafka', 'AKTRBDMOROAGT6IHFDBLTLSAMU', 'runner', 'vm', 28347, '', '2027-01-09 19:28:14.233333+00', '2027-01-09 19:28:14.31312+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "outflow": {"seconds": 0}, "max_attempts": 7, "next_seconds": 6, "recent_failed": 0, "state_seconds": 0, "subscriptions": ["topic \"ackafter-test-GCWLRCZBC43C5GVTXCZQXYYW53\" with the group \"ackafter-test-P3VBN42EWZABDSE5YY6XZROEML\" at 127.0.0.1:29101"], "recent_handled": 0}');
SELECT pg_catalog.setval('stored_format.failed_messages_sequence_seq', 10, true);
SELECT pg_catalog.setval('stored_format.operator_actions_id_seq', 12, true);
SELECT pg_catalog.setval('stored_format.outbox_scheduled_seq_seq', 6, true);
SELECT pg_catalog.setval('stored_format.outbox_seq_seq', 17, true);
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
