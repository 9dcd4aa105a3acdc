-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

-- See citus_reschedule. The table exists only on Citus.
-- Citus sends the data nodes the whole text that contains an ALTER TABLE, so the statement needs a block of its own.
-- +goose StatementBegin
do $publication$ begin
	alter table if exists ackafter.two_phase replica identity full;
end $publication$;
-- +goose StatementEnd

insert into ackafter.features (name, version) values ('citus_publication', 1);

---- create above / drop below ----

-- +goose Down

-- The correction stays, because every release works with it.
delete from ackafter.features where name operator(pg_catalog.=) 'citus_publication';
