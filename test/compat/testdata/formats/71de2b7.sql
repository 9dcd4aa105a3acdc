CREATE SCHEMA stored_format;
CREATE DOMAIN stored_format.message_id AS text COLLATE pg_catalog."C"
	CONSTRAINT message_id_check CHECK (((octet_length(VALUE) >= 1) AND (octet_length(VALUE) <= 512)));
CREATE DOMAIN stored_format.payload_hash AS bytea
	CONSTRAINT payload_hash_check CHECK ((octet_length(VALUE) = 16));
CREATE DOMAIN stored_format.subscriber_id AS text COLLATE pg_catalog."C"
	CONSTRAINT subscriber_id_check CHECK (((octet_length(VALUE) >= 1) AND (octet_length(VALUE) <= 255)));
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
    "position" text NOT NULL
);
CREATE TABLE stored_format.effects (
    id text,
    body text,
    header text
);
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
CREATE TABLE stored_format.processed_messages (
    subscriber_id stored_format.subscriber_id NOT NULL,
    message_id stored_format.message_id NOT NULL,
    processed_at timestamp with time zone DEFAULT now() NOT NULL,
    payload_hash stored_format.payload_hash
)
WITH (autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_vacuum_scale_factor='0.05');
CREATE TABLE stored_format.schema_version (
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
INSERT INTO stored_format.discarded_messages VALUES
	('billing', 'bad-3', '2027-01-05 12:33:12.004208+00', 'not wanted', 'permanent', 'permanent: not yet', 1, '2027-01-05 12:33:11.990773+00', '2027-01-05 12:33:11.990773+00', '', '', '\x6f726465722d37', '\x6261642d33', '{"\\x68"}', '{"\\x6261642d33"}', '2026-02-28 18:14:58.987654+00', 'memory/0@5'),
	('billing', 'bad-4', '2027-01-05 12:33:12.017133+00', 'not wanted', 'permanent', 'permanent: not yet', 1, '2027-01-05 12:33:11.989896+00', '2027-01-05 12:33:11.989896+00', '', '', '\x6f726465722d37', '\x6261642d34', '{"\\x68"}', '{"\\x6261642d34"}', '2026-02-28 18:14:58.987654+00', 'memory/0@4'),
	('billing', 'bad-5', '2027-01-05 12:33:12.018405+00', 'not wanted', 'permanent', 'permanent: not yet', 1, '2027-01-05 12:33:11.978816+00', '2027-01-05 12:33:11.978816+00', '', '', '\x6f726465722d37', '\x6261642d35', '{"\\x68"}', '{"\\x6261642d35"}', '2026-02-28 18:14:58.987654+00', 'memory/0@3');
INSERT INTO stored_format.effects VALUES
	('a', 'a', 'a');
INSERT INTO stored_format.failed_messages OVERRIDING SYSTEM VALUE VALUES
	('billing', 'bad-1', 'permanent', 'permanent: not yet', 1, 0, '2027-01-05 12:33:11.967955+00', '2027-01-05 12:33:11.967955+00', NULL, '', '', NULL, '\x6261642d31', '{"\\x68"}', '{"\\x6261642d31"}', '2026-02-28 18:14:58.987654+00', 'memory/0@1', 1),
	('billing', 'bad-2', 'permanent', 'permanent: not yet', 1, 0, '2027-01-05 12:33:11.977704+00', '2027-01-05 12:33:11.977704+00', NULL, '', '', NULL, '\x6261642d32', '{"\\x68"}', '{"\\x6261642d32"}', '2026-02-28 18:14:58.987654+00', 'memory/0@2', 2);
INSERT INTO stored_format.processed_messages VALUES
	('billing', 'a', '2027-01-05 12:33:11.965364+00', '\xca978112ca1bbdcafac231b39a23dc4d'),
	('billing', 'bad-1', '2027-01-05 12:33:11.967955+00', '\xc797d9bf526a8012d39b32c1f6761bff'),
	('billing', 'bad-2', '2027-01-05 12:33:11.977704+00', '\xd4c4067193b8187968ad36500b29433b'),
	('billing', 'bad-5', '2027-01-05 12:33:11.978816+00', '\x77925461ff95b88cfd1b7c5746ac86fb'),
	('billing', 'bad-4', '2027-01-05 12:33:11.989896+00', '\xc220d2ca743326824baa5ebd5f1aecd3'),
	('billing', 'bad-3', '2027-01-05 12:33:11.990773+00', '\x70bd63b27483288f04cc8fd547b8267f'),
	('kafka', 'c', '2027-01-05 12:33:12.521937+00', '\x2e7d2c03a9507ae265ecf5b5356885a5'),
	('kafka', 'a', '2027-01-05 12:33:12.535157+00', '\xca978112ca1bbdcafac231b39a23dc4d'),
	('kafka', 'b', '2027-01-05 12:33:12.536791+00', '\x3e23e8160039594a33894f6564e1b134');
INSERT INTO stored_format.schema_version VALUES
	(1, '2027-01-05 12:33:11.769742+00'),
	(2, '2027-01-05 12:33:11.836469+00');
SELECT pg_catalog.setval('stored_format.failed_messages_sequence_seq', 5, true);
ALTER TABLE ONLY stored_format.begun_attempts
    ADD CONSTRAINT begun_attempts_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.discarded_messages
    ADD CONSTRAINT discarded_messages_pkey PRIMARY KEY (subscriber_id, message_id, discarded_at);
ALTER TABLE ONLY stored_format.failed_messages
    ADD CONSTRAINT failed_messages_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.processed_messages
    ADD CONSTRAINT processed_messages_pkey PRIMARY KEY (subscriber_id, message_id);
ALTER TABLE ONLY stored_format.schema_version
    ADD CONSTRAINT schema_version_pkey PRIMARY KEY (version);
CREATE INDEX failed_messages_age ON stored_format.failed_messages USING btree (failed_at, subscriber_id, message_id);
CREATE INDEX failed_messages_behind ON stored_format.failed_messages USING btree (subscriber_id, sha256(message_key), sequence) WHERE (reason = 'behind'::text);
CREATE INDEX failed_messages_due ON stored_format.failed_messages USING btree (subscriber_id, next_attempt_at) WHERE (next_attempt_at IS NOT NULL);
CREATE INDEX failed_messages_order ON stored_format.failed_messages USING btree (subscriber_id, sha256(message_key), sequence) WHERE (message_key IS NOT NULL);
CREATE INDEX failed_messages_reason ON stored_format.failed_messages USING btree (subscriber_id, reason, failed_at, message_id) INCLUDE (next_attempt_at);
CREATE INDEX failed_messages_subscriber ON stored_format.failed_messages USING btree (subscriber_id, failed_at, message_id);
ALTER TABLE ONLY stored_format.failed_messages
    ADD CONSTRAINT failed_messages_processed FOREIGN KEY (subscriber_id, message_id) REFERENCES stored_format.processed_messages(subscriber_id, message_id);
