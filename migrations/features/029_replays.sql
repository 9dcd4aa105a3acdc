-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.checkpoints
	add column server      pg_catalog.text,
	add column compared_at pg_catalog.timestamptz,
	add column synchronous pg_catalog.bool,
	add column restored_at pg_catalog.timestamptz,
	add column gap_start   pg_catalog.int8,
	add column gap_end     pg_catalog.int8;

comment on column ackafter.checkpoints.server is
	'The server on which a worker last compared the checkpoint with Kafka. On another one, timers wait for that comparison.';
comment on column ackafter.checkpoints.compared_at is
	'The time of the first comparison on that server.';
comment on column ackafter.checkpoints.synchronous is
	'Whether that server had a synchronous standby, whose promotion loses nothing.';
comment on column ackafter.checkpoints.restored_at is
	'When a worker last detected a restore. Events and retries that are older may have run in the lost database.';
comment on column ackafter.checkpoints.gap_start is
	'The group was moved past the offsets from gap_start to before gap_end, and no operator has decided about them.';

insert into ackafter.features (name, version) values ('replays', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.checkpoints
	drop column server,
	drop column compared_at,
	drop column synchronous,
	drop column restored_at,
	drop column gap_start,
	drop column gap_end;
delete from ackafter.features where name operator(pg_catalog.=) 'replays';
