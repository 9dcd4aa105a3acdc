-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.checkpoints add column recovery_open pg_catalog.bool, add column copied_at pg_catalog.timestamptz;

comment on column ackafter.checkpoints.recovery_open is
	'In the row without a subscriber: a restore was declared, and scheduled events wait until an operator ends its recovery.';
comment on column ackafter.checkpoints.copied_at is
	'In the row without a subscriber: when this database was prepared as a staging copy. Older offsets in Kafka prove no loss.';

insert into ackafter.features (name, version) values ('recoveries', 1);

---- create above / drop below ----

-- +goose Down

alter table ackafter.checkpoints drop column recovery_open, drop column copied_at;
delete from ackafter.features where name operator(pg_catalog.=) 'recoveries';
