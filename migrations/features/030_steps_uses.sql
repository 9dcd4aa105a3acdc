-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

-- A handler only inserts here. Above READ COMMITTED, it could not update or delete a row that was
-- committed after its snapshot, and a unique index would make it fail.
create table ackafter.step_uses (
	call_key  pg_catalog.text collate pg_catalog."C" not null,
	state     pg_catalog.text collate pg_catalog."C" not null,
	committed pg_catalog.bool not null,
	scope     pg_catalog.text collate pg_catalog."C",
	scope_id  pg_catalog.text collate pg_catalog."C",
	step      pg_catalog.text collate pg_catalog."C"
) with (vacuum_truncate = false);

create index step_uses_key on ackafter.step_uses (call_key);
alter table ackafter.step_uses replica identity full;

alter table ackafter.api_idempotency add column rolled_back pg_catalog.bool;

comment on table ackafter.step_uses is
	'Whether the work that made a call or a compensation has committed with its outcome. One row is committed before the call, and another in the transaction of the handler. Workers delete both.';
comment on column ackafter.step_uses.state is 'The outcome: done for a call, undone for a compensation.';
comment on column ackafter.step_uses.committed is 'False in the row that precedes the call. Only that row names the step.';
comment on column ackafter.api_idempotency.rolled_back is
	'Whether the changes of the handler were rolled back. It is recorded for the states pending and failed. Null means unknown.';

insert into ackafter.features (name, version) values ('steps_uses', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.api_idempotency drop column rolled_back;
drop table ackafter.step_uses;
delete from ackafter.features where name operator(pg_catalog.=) 'steps_uses';
