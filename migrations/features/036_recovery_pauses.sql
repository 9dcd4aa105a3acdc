-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.pauses add column for_recovery pg_catalog.bool;

comment on column ackafter.pauses.for_recovery is
	'True: the pause holds the events of an open recovery, only for dispatchers that do not read recovery_open. False: it is also an operator''s. Null: it is only that.';

insert into ackafter.features (name, version) values ('recovery_pauses', 1);

---- create above / drop below ----

-- +goose Down

delete from ackafter.pauses where for_recovery;
alter table ackafter.pauses drop column for_recovery;
delete from ackafter.features where name operator(pg_catalog.=) 'recovery_pauses';
