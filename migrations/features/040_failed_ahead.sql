-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.failed_messages add column ahead_of pg_catalog.timestamptz, add column ahead_failures pg_catalog.int4 not null default 0;

comment on column ackafter.failed_messages.ahead_of is
	'While next_attempt_at is the same, a worker may try this row sooner, after an outage. During that attempt, it keeps the scheduled time.';
comment on column ackafter.failed_messages.ahead_failures is
	'How often this row was tried sooner because another had succeeded, and failed again.';

insert into ackafter.features (name, version) values ('failed_ahead', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.failed_messages drop column ahead_of, drop column ahead_failures;
delete from ackafter.features where name operator(pg_catalog.=) 'failed_ahead';
