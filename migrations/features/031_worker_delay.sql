-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.worker_activity add column delay_seconds pg_catalog.float8;

comment on column ackafter.worker_activity.delay_seconds is
	'The greatest age of a waiting message that a worker has seen. It is null below a second, and for workers of 0.5.0 or earlier.';

insert into ackafter.features (name, version) values ('worker_delay', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.worker_activity drop column delay_seconds;
delete from ackafter.features where name operator(pg_catalog.=) 'worker_delay';
