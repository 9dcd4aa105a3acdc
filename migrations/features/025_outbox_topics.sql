-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

-- These indexes let a dispatcher skip the backlog of one topic. They hold hashes, because a topic can be
-- longer than an index entry. They use expressions, so that no other query can choose them by mistake.
-- Dispatchers write "seq + 0" to avoid any index, so that expression must never be indexed.
-- On a large table, migrations.Apply builds them concurrently.
-- +goose StatementBegin
do $index$ begin
	if pg_catalog.pg_relation_size(pg_catalog.pg_typeof(null::ackafter.outbox)::pg_catalog.text) operator(pg_catalog.<) 1000000 then
		create index outbox_topic on ackafter.outbox
			(pg_catalog.hashtextextended(destination, shard), pg_catalog.hashtextextended(aggregatetype, 0), (seq operator(pg_catalog.-) 0));
	end if;
	if pg_catalog.pg_relation_size(pg_catalog.pg_typeof(null::ackafter.failed_messages)::pg_catalog.text) operator(pg_catalog.<) 1000000 then
		create index failed_messages_topic on ackafter.failed_messages
			(pg_catalog.hashtextextended(subscriber_id, 0), pg_catalog.hashtextextended(topic, 0), next_attempt_at)
			where next_attempt_at is not null and event_id is not null;
	end if;
end $index$;
-- +goose StatementEnd

insert into ackafter.features (name, version) values ('outbox_topics', 1);

---- create above / drop below ----

-- +goose Down

drop index if exists ackafter.failed_messages_topic;
drop index if exists ackafter.outbox_topic;
delete from ackafter.features where name operator(pg_catalog.=) 'outbox_topics';
