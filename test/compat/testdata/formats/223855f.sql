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
	if tg_op = 'UPDATE' and new.last_failed_at <> old.last_failed_at then
		new.earlier_errors := (jsonb_build_array(jsonb_build_object(
			'attempt', old.attempts, 'at', old.last_failed_at, 'error', left(old.error, 1000)))
			|| coalesce(old.earlier_errors, '[]')) - 20;
	end if;
	return new;
end
$$;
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
    event_lane bigint
);
CREATE TABLE stored_format.duplicate_ages (
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    day date NOT NULL,
    up_to interval NOT NULL,
    duplicates bigint NOT NULL,
    oldest interval NOT NULL
)
WITH (fillfactor='70');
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
    horizon interval NOT NULL
);
CREATE TABLE stored_format.operator_actions (
    id bigint NOT NULL,
    acted_at timestamp with time zone DEFAULT now() NOT NULL,
    actor text NOT NULL,
    action text NOT NULL,
    subscriber_id text NOT NULL COLLATE pg_catalog."C",
    message_id text NOT NULL COLLATE pg_catalog."C",
    note text NOT NULL,
    replaced_body bytea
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
ALTER TABLE stored_format.outbox ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME stored_format.outbox_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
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
    expires_at timestamp with time zone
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
INSERT INTO stored_format.api_idempotency VALUES
	('shop', 'pay', 'created', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'completed', 201, '{"Location": ["/payments/created"]}', '\x6372656174656400ff', '/payments/created', NULL, NULL, '2027-01-05 12:43:02.319236+00', '2027-01-08 12:43:02.319236+00', '2027-04-05 12:43:02.319236+00'),
	('shop', 'pay', 'declined', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'failed', 402, '{"Location": ["/payments/declined"]}', '\x6465636c696e656400ff', '/payments/declined', NULL, NULL, '2027-01-05 12:43:02.368548+00', '2027-01-08 12:43:02.368548+00', '2027-04-05 12:43:02.368548+00'),
	('shop', 'pay', 'pending', '\x5db23178fbb840ac11c9cbd44aaa2adc163e37f313e783c4a469093880cc4418', 'pending', 202, '{"Location": ["/payments/pending"]}', '\x70656e64696e6700ff', '/payments/pending', NULL, NULL, '2027-01-05 12:43:02.374948+00', '2027-01-08 12:43:02.374948+00', '2027-04-05 12:43:02.374948+00');
INSERT INTO stored_format.discarded_messages VALUES
	('billing', 'discarded', '2027-01-05 12:43:01.022345+00', 'test order', 'permanent', 'permanent: account 42 is closed', 1, '2027-01-05 12:42:55.736102+00', '2027-01-05 12:42:55.736102+00', 'order', '', '\x646973636172646564', '\x64697363617264656400ff', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-05 12:42:55.735592+00', 'memory/0@2', '{"raw": "priority 5"}', NULL, NULL);
INSERT INTO stored_format.duplicate_ages VALUES
	('billing', '2027-01-05', '00:00:01', 1, '00:00:00.051014');
INSERT INTO stored_format.failed_messages OVERRIDING SYSTEM VALUE VALUES
	('billing', 'edited', 'permanent', 'permanent: account 42 is closed', 1, 0, '2027-01-05 12:42:55.710855+00', '2027-01-05 12:42:55.710855+00', '2027-01-05 12:43:00.836338+00', 'order', '', '\x656469746564', '\x636f72726563746564', '{"\\x782d74656e616e74"}', '{"\\xc3bc00"}', '2027-01-05 12:42:55.702492+00', 'memory/0@1', 1, 'permanent: account * is closed', NULL, '{"raw": "priority 5"}', NULL, NULL),
	('ackafter.outbox', 'first', 'failed', 'mailbox full', 1, 0, '2027-01-05 12:43:01.189179+00', '2027-01-05 12:43:01.189179+00', '2027-01-06 12:43:01.18916+00', '', 'mail', '\x6b', '\x6669727374', '{}', '{}', '2027-01-05 12:43:01.088791+00', 'outbox/8@2', 3, 'mailbox full', NULL, NULL, 'first', 4281148500218023640),
	('ackafter.outbox', 'second', 'behind', 'an earlier event with its topic and key is being retried', 0, 0, '2027-01-05 12:43:01.460508+00', '2027-01-05 12:43:01.460508+00', NULL, '', 'mail', '\x6b', '\x7365636f6e64', '{}', '{}', '2027-01-05 12:43:01.356672+00', 'outbox/8@3', 4, 'an earlier event with its topic and key is being retried', NULL, NULL, 'second', 4281148500218023640);
INSERT INTO stored_format.features VALUES
	('features', 1, NULL, '2027-01-05 12:42:54.233322+00'),
	('operators', 1, NULL, '2027-01-05 12:42:54.366435+00'),
	('properties', 1, NULL, '2027-01-05 12:42:54.496473+00'),
	('webhooks', 1, NULL, '2027-01-05 12:42:54.537569+00'),
	('retention', 1, NULL, '2027-01-05 12:42:54.574315+00'),
	('duplicates', 1, NULL, '2027-01-05 12:42:54.614729+00'),
	('outbox', 1, NULL, '2027-01-05 12:42:54.675016+00'),
	('idempotency', 1, NULL, '2027-01-05 12:42:54.784461+00'),
	('steps', 1, NULL, '2027-01-05 12:42:54.833252+00');
INSERT INTO stored_format.horizons VALUES
	('billing', '168:00:00'),
	('shop', '168:00:00');
INSERT INTO stored_format.operator_actions OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-05 12:43:00.836338+00', 'on-call', 'edit', 'billing', 'edited', 'wrong account', '\x65646974656400ff'),
	(2, '2027-01-05 12:43:01.022345+00', 'on-call', 'discard', 'billing', 'discarded', 'test order', NULL);
INSERT INTO stored_format.outbox OVERRIDING SYSTEM VALUE VALUES
	(1, '2027-01-05 12:42:55.693029+00', 12, 'ledger', '55dbd3a8-26ce-8c32-ab05-fadbc086db4d', 'orders', 'k', 'booked', '\x7061696400ff', NULL, '{x-tenant}', '{"\\xc3bc00"}');
INSERT INTO stored_format.processed_messages VALUES
	('billing', 'paid', '2027-01-05 12:42:55.693029+00', '\x1898bee751cee97982c781653844c25b'),
	('billing', 'edited', '2027-01-05 12:42:55.710855+00', '\xf65725b1ab38f1ccc9b7f4290e128dc5'),
	('billing', 'discarded', '2027-01-05 12:42:55.736102+00', '\x8223466e7bce0ff2d89c714fd7216541'),
	('ackafter.outbox', 'first', '2027-01-05 12:43:01.160614+00', NULL),
	('ackafter.outbox', 'second', '2027-01-05 12:43:01.433566+00', NULL),
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '2027-01-05 12:43:02.118749+00', '\x4e724e52bbea531d46b651e9fbde7e9d'),
	('kafka', 'c', '2027-01-05 12:43:04.816399+00', '\x2e7d2c03a9507ae265ecf5b5356885a5'),
	('kafka', 'a', '2027-01-05 12:43:04.910789+00', '\xca978112ca1bbdcafac231b39a23dc4d'),
	('kafka', 'b', '2027-01-05 12:43:04.924467+00', '\x3e23e8160039594a33894f6564e1b134');
INSERT INTO stored_format.redeliveries VALUES
	('billing', 'paid', 1, '2027-01-05 12:43:00.708231+00');
INSERT INTO stored_format.retention VALUES
	('processed', '720:00:00', NULL, NULL);
INSERT INTO stored_format.schema_version VALUES
	(1, '2027-01-05 12:42:54.14453+00'),
	(2, '2027-01-05 12:42:54.181712+00');
INSERT INTO stored_format.steps VALUES
	('billing', 'order-1', 'done', 'done', 'd0ebbb8c-d805-8cee-a7b2-562e91dc6bf6', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420646f6e6522', NULL, 2, '2027-01-05 12:43:02.562468+00', '2027-01-05 12:44:32.562468+00', '2027-01-05 12:43:02.613176+00', '2027-04-05 12:43:02.613176+00'),
	('billing', 'order-1', 'started', 'started', 'b8fb4588-c895-8176-8c91-fd1a7eb013f4', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'timeout', 2, '2027-01-05 12:43:02.654234+00', '2027-01-05 12:44:32.654234+00', NULL, NULL),
	('billing', 'order-1', 'unsent', 'unsent', '730603dd-d4bb-802f-921c-2fa1c07070bb', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'not sent: timeout', 2, '2027-01-05 12:43:02.70876+00', '2027-01-05 12:44:32.70876+00', '2027-01-05 12:43:02.712718+00', '2027-04-05 12:43:02.712718+00'),
	('billing', 'order-1', 'refused', 'refused', 'c0ea60bd-d4b7-8e26-98d7-138ee4b34f98', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', NULL, 'refused: declined', 2, '2027-01-05 12:43:02.715456+00', '2027-01-05 12:44:32.715456+00', '2027-01-05 12:43:02.721394+00', '2027-04-05 12:43:02.721394+00'),
	('billing', 'order-1', 'undone', 'undone', 'd067dfd5-88ce-84c8-8ecf-803911783c38', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f6e6522', NULL, 4, '2027-01-05 12:43:02.75109+00', '2027-01-05 12:44:32.75109+00', '2027-01-05 12:43:02.774395+00', '2027-04-05 12:43:02.774395+00'),
	('billing', 'order-1', 'undoing', 'undoing', 'ac5b6d5d-bca0-8fc8-b122-42debb640aaa', '\xe9ba7f449ae4975fca0ca695cd09d7a9608451ab3cda4b807c51ce3c6b27e64d', '\x227265636569707420756e646f696e6722', 'timeout', 4, '2027-01-05 12:43:02.774563+00', '2027-01-05 12:44:32.774563+00', NULL, NULL);
INSERT INTO stored_format.webhook_deliveries OVERRIDING SYSTEM VALUE VALUES
	('shop', 2, '2027-01-05 12:43:02.25103+00', '2027-01-05 12:43:02.214577+00', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', 'order', '\x6b', '{"\\x636f6e74656e742d74797065","\\x6964656d706f74656e63792d6b6579","\\x782d74656e616e74"}', '{"\\x6170706c69636174696f6e2f6a736f6e","\\x","\\x73686f70"}', '\x77616974696e67');
INSERT INTO stored_format.webhook_leases VALUES
	('shop', 'vm/6497/OK4MMLCGCH', '2027-01-05 12:43:02.213252+00', 1);
INSERT INTO stored_format.webhook_receipts VALUES
	('shop', 'sha256:4e724e52bbea531d46b651e9fbde7e9d66da3bc7cab2d5b68f84675b1925541f', '\x4e724e52bbea531d46b651e9fbde7e9d', '2027-01-05 12:43:01.661269+00'),
	('shop', 'sha256:80cfa3e7f28dde4df64436b652230aff28d7779116d1369c21ef2bbf37261d71', '\x80cfa3e7f28dde4df64436b652230aff', '2027-01-05 12:43:02.25103+00');
SELECT pg_catalog.setval('stored_format.failed_messages_sequence_seq', 4, true);
SELECT pg_catalog.setval('stored_format.operator_actions_id_seq', 2, true);
SELECT pg_catalog.setval('stored_format.outbox_seq_seq', 3, true);
SELECT pg_catalog.setval('stored_format.webhook_deliveries_seq_seq', 2, true);
ALTER TABLE ONLY stored_format.api_idempotency
    ADD CONSTRAINT api_idempotency_pkey PRIMARY KEY (tenant_id, operation, idempotency_key);
ALTER TABLE ONLY stored_format.begun_attempts
    ADD CONSTRAINT begun_attempts_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.discarded_messages
    ADD CONSTRAINT discarded_messages_pkey PRIMARY KEY (subscriber_id, message_id, discarded_at);
ALTER TABLE ONLY stored_format.duplicate_ages
    ADD CONSTRAINT duplicate_ages_pkey PRIMARY KEY (subscriber_id, day, up_to);
ALTER TABLE ONLY stored_format.failed_messages
    ADD CONSTRAINT failed_messages_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.features
    ADD CONSTRAINT features_pkey PRIMARY KEY (name, version);
ALTER TABLE ONLY stored_format.horizons
    ADD CONSTRAINT horizons_pkey PRIMARY KEY (subscriber_id);
ALTER TABLE ONLY stored_format.operator_actions
    ADD CONSTRAINT operator_actions_pkey PRIMARY KEY (id);
ALTER TABLE ONLY stored_format.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (shard, destination, seq);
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
ALTER TABLE ONLY stored_format.webhook_deliveries
    ADD CONSTRAINT webhook_deliveries_pkey PRIMARY KEY (source, seq);
ALTER TABLE ONLY stored_format.webhook_leases
    ADD CONSTRAINT webhook_leases_pkey PRIMARY KEY (source);
ALTER TABLE ONLY stored_format.webhook_receipts
    ADD CONSTRAINT webhook_receipts_pkey PRIMARY KEY (source, message_id, payload_hash);
CREATE INDEX api_idempotency_pending ON stored_format.api_idempotency USING btree (created_at) WHERE (state = 'pending'::stored_format.request_state);
CREATE INDEX failed_messages_age ON stored_format.failed_messages USING btree (failed_at, subscriber_id, message_id);
CREATE INDEX failed_messages_behind ON stored_format.failed_messages USING btree (subscriber_id, sha256(message_key), sequence) WHERE (reason = 'behind'::text);
CREATE INDEX failed_messages_due ON stored_format.failed_messages USING btree (subscriber_id, next_attempt_at) WHERE (next_attempt_at IS NOT NULL);
CREATE INDEX failed_messages_lane ON stored_format.failed_messages USING btree (subscriber_id, event_lane, sequence) WHERE ((event_lane IS NOT NULL) AND ((next_attempt_at IS NOT NULL) OR (reason = 'behind'::text)));
CREATE INDEX failed_messages_order ON stored_format.failed_messages USING btree (subscriber_id, sha256(message_key), sequence) WHERE (message_key IS NOT NULL);
CREATE INDEX failed_messages_pattern ON stored_format.failed_messages USING btree (error_pattern, subscriber_id, reason, failed_at) INCLUDE (next_attempt_at);
CREATE INDEX failed_messages_reason ON stored_format.failed_messages USING btree (subscriber_id, reason, failed_at, message_id) INCLUDE (next_attempt_at);
CREATE INDEX failed_messages_subscriber ON stored_format.failed_messages USING btree (subscriber_id, failed_at, message_id);
CREATE INDEX operator_actions_message ON stored_format.operator_actions USING btree (message_id, subscriber_id, id);
CREATE INDEX steps_open ON stored_format.steps USING btree (started_at) WHERE (finished_at IS NULL);
CREATE TRIGGER describe_failure BEFORE INSERT OR UPDATE OF error ON stored_format.failed_messages FOR EACH ROW EXECUTE FUNCTION stored_format.describe_failure();
ALTER TABLE ONLY stored_format.failed_messages
    ADD CONSTRAINT failed_messages_processed FOREIGN KEY (subscriber_id, message_id) REFERENCES stored_format.processed_messages(subscriber_id, message_id);
GRANT SELECT ON TABLE stored_format.features TO PUBLIC;
GRANT SELECT ON TABLE stored_format.retention TO PUBLIC;
