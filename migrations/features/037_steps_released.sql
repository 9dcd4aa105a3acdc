-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.steps add column released_by pg_catalog.text, add column released_until pg_catalog.timestamptz;

comment on column ackafter.steps.released_by is 'The runner that has released the transaction of the origin for the call.';
comment on column ackafter.steps.released_until is 'Until then, copies of the origin wait for that runner.';

insert into ackafter.features (name, version) values ('steps_released', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.steps drop column released_by, drop column released_until;
delete from ackafter.features where name operator(pg_catalog.=) 'steps_released';
