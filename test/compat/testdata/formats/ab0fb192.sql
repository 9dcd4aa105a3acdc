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
			('outbox', 'insert'), ('outbox_scheduled', 'insert or delete'), ('api_idempotency', 'insert or update'),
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
    key_expires_at timestamp with time zone NOT NULL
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
    rewind_note text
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
    queue_lag bigint NOT NULL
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
	('shop', 'pay', 'created', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'completed', 201, '{"Location": ["/payments/created"]}', '\x6372656174656400ff', '/payments/created', NULL, NULL, '2027-01-05 12:42:59.445252+00', '2027-01-08 12:42:59.445252+00', '2027-04-05 12:42:59.445252+00'),
	('shop', 'pay', 'declined', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'failed', 402, '{"Location": ["/payments/declined"]}', '\x6465636c696e656400ff', '/payments/declined', NULL, NULL, '2027-01-05 12:42:59.489471+00', '2027-01-08 12:42:59.489471+00', '2027-04-05 12:42:59.489471+00'),
	('shop', 'pay', 'pending', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'pending', 202, '{"Location": ["/payments/pending"]}', '\x70656e64696e6700ff', '/payments/pending', NULL, NULL, '2027-01-05 12:42:59.492082+00', '2027-01-08 12:42:59.492082+00', '2027-04-05 12:42:59.492082+00');
INSERT INTO stored_format.checkpoints VALUES
	('kafka', 'ackafter-test-Q3CLGLG52WGILTTFIJZ4ODN6KL', 'ackafter-test-4Z2HDNH7SJYT6OJNDZCXOUYFBV', 'cwUY9FMgTNCDlveRGKPiwQ', 0, 1799152985059807, 2, '2027-01-05 12:43:05.573971+00', '', NULL, NULL),
	('kafka', 'ackafter-test-Q3CLGLG52WGILTTFIJZ4ODN6KL', 'ackafter-test-4Z2HDNH7SJYT6OJNDZCXOUYFBV', 'cwUY9FMgTNCDlveRGKPiwQ', 1, 1799152984986227, 1, '2027-01-05 12:43:05.573971+00', '', NULL, NULL);
INSERT INTO stored_format.discarded_messages VALUES
	('billing', 'discarded', '2027-01-05 12:42:57.144169+00', 'test order', 'permanent', 'permanent: account 42 is closed', 1, '2027-01-05 12:42:51.91019+00', '2027-01-05 12:42:51.91019+00', 'order', '', '\x646973636172646564', '\x64697363617264656400ff', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-05 12:42:51.909266+00', 'memory/0@2', '{"raw": "priority 5"}', NULL, NULL, NULL);
INSERT INTO stored_format.duplicate_ages VALUES
	('billing', '2027-01-05', '00:00:01', 1, '00:00:00.04402');
INSERT INTO stored_format.entity_versions VALUES
	('orders', 'order/1', 7, 0, '2027-01-05 12:43:00.803101+00');
INSERT INTO stored_format.failed_messages OVERRIDING SYSTEM VALUE VALUES
	('billing', 'edited', 'permanent', 'permanent: account 42 is closed', 1, 0, '2027-01-05 12:42:51.895014+00', '2027-01-05 12:42:51.895014+00', '2027-01-05 12:42:57.089054+00', 'order', '', '\x656469746564', '\x636f72726563746564', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-05 12:42:51.889428+00', 'memory/0@1', 1, 'permanent: account * is closed', NULL, '{"raw": "priority 5"}', NULL, NULL, NULL, 'permanent: account * is closed'),
	('ackafter.outbox', 'first', 'failed', 'mailbox full', 1, 0, '2027-01-05 12:42:57.441448+00', '2027-01-05 12:42:57.441448+00', '2027-01-06 13:19:40.553858+00', '', 'mail', '\x6b', '\x6669727374', '{}', '{}', '2027-01-05 12:42:57.147528+00', 'outbox/8@2', 3, 'mailbox full', NULL, NULL, 'first', 4281148500218023640, NULL, 'mailbox full'),
	('ackafter.outbox', 'second', 'behind', 'an earlier event with its topic and key is being retried', 0, 0, '2027-01-05 12:42:58.108857+00', '2027-01-05 12:42:58.108857+00', NULL, '', 'mail', '\x6b', '\x7365636f6e64', '{}', '{}', '2027-01-05 12:42:57.644593+00', 'outbox/8@3', 4, 'an earlier event with its topic and key is being retried', NULL, NULL, 'second', 4281148500218023640, NULL, 'an earlier event with its topic and key is being retried');
INSERT INTO stored_format.features VALUES
	('features', 1, NULL, '2027-01-05 12:42:50.67507+00'),
	('operators', 1, NULL, '2027-01-05 12:42:50.688558+00'),
	('properties', 1, NULL, '2027-01-05 12:42:50.759757+00'),
	('webhooks', 1, NULL, '2027-01-05 12:42:50.763861+00'),
	('retention', 1, NULL, '2027-01-05 12:42:50.77054+00'),
	('duplicates', 1, NULL, '2027-01-05 12:42:50.778078+00'),
	('outbox', 1, NULL, '2027-01-05 12:42:50.786559+00'),
	('idempotency', 1, NULL, '2027-01-05 12:42:50.79705+00'),
	('steps', 1, NULL, '2027-01-05 12:42:50.804234+00'),
	('steps_fingerprint', 1, NULL, '2027-01-05 12:42:50.811312+00'),
	('outbox_leases', 1, NULL, '2027-01-05 12:42:50.816728+00'),
	('outbox_scheduled', 1, NULL, '2027-01-05 12:42:50.82492+00'),
	('timeline', 1, NULL, '2027-01-05 12:42:50.829085+00'),
	('diagnostics', 1, NULL, '2027-01-05 12:42:50.832766+00'),
	('steps_origin', 1, NULL, '2027-01-05 12:42:50.835632+00'),
	('entity_versions', 1, NULL, '2027-01-05 12:42:50.838939+00'),
	('citus', 1, NULL, '2027-01-05 12:42:50.843162+00'),
	('retention_progress', 1, NULL, '2027-01-05 12:42:50.848566+00'),
	('retention_clock', 1, NULL, '2027-01-05 12:42:50.852021+00'),
	('steps_users', 1, NULL, '2027-01-05 12:42:50.854125+00'),
	('checkpoints', 1, NULL, '2027-01-05 12:42:50.856049+00'),
	('outbox_cancel', 1, NULL, '2027-01-05 12:42:50.861295+00'),
	('workers', 1, NULL, '2027-01-05 12:42:50.864575+00'),
	('first_run', 1, NULL, '2027-01-05 12:42:50.871119+00'),
	('outbox_topics', 1, NULL, '2027-01-05 12:42:50.873982+00');
INSERT INTO stored_format.horizons VALUES
	('billing', '168:00:00', NULL),
	('shop', '168:00:00', NULL),
	('shipping', '168:00:00', NULL);
INSERT INTO stored_format.operator_actions OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-05 12:42:51.333757+00', 'postgres', 'retention', '', '', 'processed: forever -> 30d', NULL, NULL),
	(2, '2027-01-05 12:42:57.089054+00', 'on-call', 'edit', 'billing', 'edited', 'wrong account', '\x65646974656400ff', NULL),
	(3, '2027-01-05 12:42:57.144169+00', 'on-call', 'discard', 'billing', 'discarded', 'test order', NULL, NULL),
	(4, '2027-01-05 12:43:02.811272+00', 'on-call', 'pause', 'shipping', '', 'the carrier is down', NULL, NULL);
INSERT INTO stored_format.outbox OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-05 12:42:51.868014+00', 12, 'ledger', '55dbd3a8-26ce-8c32-ab05-fadbc086db4d', 'orders', 'k', 'booked', '\x7061696400ff', NULL, '{x-tenant}', '{"\\xc3bc00"}'),
	(4, '2027-01-05 12:43:00.803101+00', 12, 'slow', 'slow', 'orders', 'k', 'paid', '\x6c6561736564', NULL, NULL, NULL);
INSERT INTO stored_format.outbox_leases VALUES
	('slow', 12, 'WOZG5LJKQODPPUGQ47XJUDNSD4', 1, '{4706997435521276332}', '2027-01-05 12:43:06.558904+00');
INSERT INTO stored_format.outbox_scheduled OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-05 13:13:00.890513+00', 12, 'slow', 'reminder', 'orders', 'k', 'expired', '\x64756500ff', NULL, NULL, NULL);
INSERT INTO stored_format.pauses VALUES
	('shipping', '', 'the carrier is down', 'on-call', '2027-01-05 12:43:02.811272+00');
INSERT INTO stored_format.processed_messages VALUES
	('billing', 'paid', '2027-01-05 12:42:51.868014+00', '\x1898bee751cee97982c781653844c25b'),
	('billing', 'edited', '2027-01-05 12:42:51.895014+00', '\xf65725b1ab38f1ccc9b7f4290e128dc5'),
	('billing', 'discarded', '2027-01-05 12:42:51.91019+00', '\x8223466e7bce0ff2d89c714fd7216541'),
	('ackafter.outbox', 'first', '2027-01-05 12:42:57.415696+00', NULL),
	('ackafter.outbox', 'second', '2027-01-05 12:42:57.949569+00', NULL),
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '2027-01-05 12:42:58.777831+00', '\x4e724e52bbea531d46b651e9fbde7e9d'),
	('orders', 'newer', '2027-01-05 12:43:00.803101+00', NULL),
	('kafka', 'a', '2027-01-05 12:43:05.369725+00', '\xca978112ca1bbdcafac231b39a23dc4d'),
	('kafka', 'c', '2027-01-05 12:43:05.375347+00', '\x2e7d2c03a9507ae265ecf5b5356885a5'),
	('kafka', 'b', '2027-01-05 12:43:05.441985+00', '\x3e23e8160039594a33894f6564e1b134');
INSERT INTO stored_format.redeliveries VALUES
	('billing', 'paid', 1, '2027-01-05 12:42:56.913474+00');
INSERT INTO stored_format.retention VALUES
	('processed', '720:00:00', NULL, '2027-01-05 12:42:51.75733+00', '{}', '2027-01-05 12:42:51.575377+00', NULL, NULL);
INSERT INTO stored_format.schema_version VALUES
	(1, '2027-01-05 12:42:50.589613+00'),
	(2, '2027-01-05 12:42:50.627659+00');
INSERT INTO stored_format.steps VALUES
	('billing', 'order-1', 'done', 'done', 'd0ebbb8c-d805-8cee-a7b2-562e91dc6bf6', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420646f6e6522', NULL, 2, '2027-01-05 12:42:59.663823+00', '2027-01-05 12:44:29.663831+00', '2027-01-05 12:42:59.776511+00', '2027-04-05 12:42:59.776511+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'started', 'started', 'b8fb4588-c895-8176-8c91-fd1a7eb013f4', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'timeout', 2, '2027-01-05 12:42:59.942528+00', '2027-01-05 12:44:29.942534+00', NULL, NULL, '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'unsent', 'unsent', '730603dd-d4bb-802f-921c-2fa1c07070bb', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'not sent: timeout', 2, '2027-01-05 12:42:59.991564+00', '2027-01-05 12:44:29.99157+00', '2027-01-05 12:43:00.033013+00', '2027-04-05 12:43:00.033013+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'refused', 'refused', 'c0ea60bd-d4b7-8e26-98d7-138ee4b34f98', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'refused: declined', 2, '2027-01-05 12:43:00.047095+00', '2027-01-05 12:44:30.047103+00', '2027-01-05 12:43:00.052699+00', '2027-04-05 12:43:00.052699+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'undone', 'undone', 'd067dfd5-88ce-84c8-8ecf-803911783c38', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f6e6522', NULL, 5, '2027-01-05 12:43:00.173095+00', '2027-01-05 12:44:30.181296+00', '2027-01-05 12:43:00.193174+00', '2027-04-05 12:43:00.193174+00', '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL),
	('billing', 'order-1', 'undoing', 'undoing', 'ac5b6d5d-bca0-8fc8-b122-42debb640aaa', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f696e6722', 'compensation sent with the key 19cd8723-4911-8bc2-a8a7-b41c3a8c4842: timeout', 5, '2027-01-05 12:43:00.232817+00', '2027-01-05 12:44:30.233573+00', NULL, NULL, '\x27f6dd1b050e9ae90e63b3536a64be06927f5e3f4db5f57931b4ce2f1b0c181d', NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO stored_format.timeline OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-05 12:43:00.960717+00', 'message', 'orders', '{531535979,-1885700438}', '[{"op":"fa0c191b-94da-86d5-ba09-7d8fbca09aef","id":"newer"}]');
INSERT INTO stored_format.webhook_deliveries OVERRIDING SYSTEM VALUE VALUES
	('shop', 2, '2027-01-05 12:42:59.402046+00', '2027-01-05 12:42:59.354375+00', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', 'order', '\x6b', '{"\\x61636b61667465722d70617468","\\x636f6e74656e742d74797065","\\x6964656d706f74656e63792d6b6579","\\x782d74656e616e74"}', '{"\\x2f7061796d656e7473","\\x6170706c69636174696f6e2f6a736f6e","\\x","\\x73686f70"}', '\x77616974696e67');
INSERT INTO stored_format.webhook_leases VALUES
	('shop', 'vm/6319/M6RASFELCK', '2027-01-05 12:42:59.197832+00', 1);
INSERT INTO stored_format.webhook_receipts VALUES
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '\x4e724e52bbea531d46b651e9fbde7e9d', '2027-01-05 12:42:58.321504+00'),
	('shop', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', '\x80cfa3e7f28dde4df64436b652230aff', '2027-01-05 12:42:59.402046+00');
INSERT INTO stored_format.worker_activity VALUES
	('2027-01-05 12:42:00+00', 'billing', 2, 2, 0, 0),
	('2027-01-05 12:42:00+00', 'ackafter.outbox', 0, 1, 0, 0),
	('2027-01-05 12:42:00+00', 'shop', 1, 0, 0, 0),
	('2027-01-05 12:43:00+00', 'kafka', 3, 0, 0, 0);
INSERT INTO stored_format.workers VALUES
	('billing', 'F4I3T2UVXWFJKFMODFFAPLN4XM', 'runner', 'vm', 6319, '', '2027-01-05 12:42:51.860809+00', '2027-01-05 12:42:57.046898+00', 'stopped', '{"rate": 0.38561675174914356, "state": "stopped", "failed": 2, "handled": 2, "recent_failed": 2, "state_seconds": 0, "recent_handled": 2}'),
	('ackafter.outbox', 'K7ACBKVCW4BHMIJHVXSHKBWV7E', 'dispatcher', 'vm', 6319, '', '2027-01-05 12:42:57.226674+00', '2027-01-05 12:42:57.584068+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 1, "handled": 0, "recent_failed": 1, "state_seconds": 0, "recent_handled": 0}'),
	('ackafter.outbox', 'COELWFLRIQY2SFDJC65VPAZLYX', 'dispatcher', 'vm', 6319, '', '2027-01-05 12:42:57.909252+00', '2027-01-05 12:42:58.241277+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}'),
	('shop', '4A3FE2KHJJQB6L62GB5PNDXDNE', 'runner', 'vm', 6319, '', '2027-01-05 12:42:58.498294+00', '2027-01-05 12:42:59.252908+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 1, "recent_failed": 0, "state_seconds": 0, "recent_handled": 1}'),
	('ackafter.outbox/slow', 'ZHQPPVO5CJAK3MKDUE2UCXQG6E', 'dispatcher', 'vm', 6778, '', '2027-01-05 12:43:01.356732+00', '2027-01-05 12:43:01.356732+00', 'starting', '{"rate": 0, "state": "starting", "failed": 0, "handled": 0, "recent_failed": 0, "state_seconds": 0.326075676, "recent_handled": 0}'),
	('shipping', 'RZRC5SCMVJRFMGZVJEM7V5I3XK', 'runner', 'vm', 6846, '', '2027-01-05 12:43:02.560841+00', '2027-01-05 12:43:02.86571+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}'),
	('kafka', 'IKEYRGNFG47DFPC2XBTP5JGYLV', 'runner', 'vm', 6942, '', '2027-01-05 12:43:04.584612+00', '2027-01-05 12:43:05.634571+00', 'stopped', '{"rate": 2.8550657261302317, "state": "stopped", "failed": 0, "handled": 3, "recent_failed": 0, "state_seconds": 0, "recent_handled": 3}'),
	('kafka', 'KSL3RTZGNORJLQFRW2JCS3HBGD', 'runner', 'vm', 7040, '', '2027-01-05 12:43:07.15753+00', '2027-01-05 12:43:07.650737+00', 'stopped', '{"rate": 0, "state": "stopped", "failed": 0, "handled": 0, "recent_failed": 0, "state_seconds": 0, "recent_handled": 0}');
SELECT pg_catalog.setval('stored_format.failed_messages_sequence_seq', 4, true);
SELECT pg_catalog.setval('stored_format.operator_actions_id_seq', 4, true);
SELECT pg_catalog.setval('stored_format.outbox_scheduled_seq_seq', 1, true);
SELECT pg_catalog.setval('stored_format.outbox_seq_seq', 4, true);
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
GRANT SELECT ON TABLE stored_format.retention TO PUBLIC;
