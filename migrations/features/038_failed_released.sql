-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.failed_messages add column released_until pg_catalog.timestamptz;

comment on column ackafter.failed_messages.released_until is
	'The end of a lease whose worker has released its lock on this row for the call of a step. It counts only while next_attempt_at is the same.';

insert into ackafter.features (name, version) values ('failed_released', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.failed_messages drop column released_until;
delete from ackafter.features where name operator(pg_catalog.=) 'failed_released';
