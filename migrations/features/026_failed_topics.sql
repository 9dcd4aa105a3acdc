-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

-- See outbox_topics, which also created this index in release 0.4.0. Workers lock outbox and failed_messages in
-- either order, so a transaction that locks both can deadlock.
-- +goose StatementBegin
do $index$ begin
	if pg_catalog.pg_relation_size(pg_catalog.pg_typeof(null::ackafter.failed_messages)::pg_catalog.text) operator(pg_catalog.<) 1000000 then
		create index if not exists failed_messages_topic on ackafter.failed_messages
			(pg_catalog.hashtextextended(subscriber_id, 0), pg_catalog.hashtextextended(topic, 0), next_attempt_at)
			where next_attempt_at is not null and event_id is not null;
	end if;
end $index$;
-- +goose StatementEnd

-- Workers check that no row is above the sequence. The expression keeps the index out of the plans of
-- statements that sort the rows of one key.
-- +goose StatementBegin
do $index$ begin
	if pg_catalog.pg_relation_size(pg_catalog.pg_typeof(null::ackafter.failed_messages)::pg_catalog.text) operator(pg_catalog.<) 1000000 then
		create index failed_messages_newest on ackafter.failed_messages ((sequence operator(pg_catalog.-) 0));
	end if;
end $index$;
-- +goose StatementEnd

insert into ackafter.features (name, version) values ('failed_topics', 1);

---- create above / drop below ----

-- +goose Down

drop index if exists ackafter.failed_messages_topic, ackafter.failed_messages_newest;
delete from ackafter.features where name operator(pg_catalog.=) 'failed_topics';
