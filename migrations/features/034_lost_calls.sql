-- goose and tern know that the lower part of this file undoes the upper one. psql does not:
-- never feed it the whole file, since the end of it drops the tables. See docs/migrations.md.

-- +goose Up

alter table ackafter.failed_messages add column lost_call pg_catalog.bool;
alter table ackafter.operator_actions add column edited_body pg_catalog.bytea;

-- +goose StatementBegin
do $index$ begin
	if pg_catalog.pg_relation_size(pg_catalog.pg_typeof(null::ackafter.failed_messages)::pg_catalog.text) operator(pg_catalog.<) 1000000 then
		create index failed_messages_lost_call on ackafter.failed_messages (lost_call) where lost_call;
	end if;
end $index$;
-- +goose StatementEnd

comment on column ackafter.failed_messages.lost_call is
	'The message may have made a call before a restore. It stays true through later errors, and scheduled events with its key wait.';
comment on column ackafter.operator_actions.edited_body is 'Of an edit: the new body.';

-- The trigger sets lost_call, so that workers of every release do.
-- +goose StatementBegin
create or replace function ackafter.describe_failure() returns trigger
language plpgsql set search_path = pg_catalog, pg_temp as $describe_failure$
begin
	new.error_pattern := coalesce(nullif(left(regexp_replace(regexp_replace(split_part(left(new.error, 500), chr(10), 1),
		'(constraint|relation|column|table) "([A-Za-z0-9_.]+)"', E'\\1 \\2', 'g'),
		'"[^"]*"|[A-Za-z0-9_.+-]*[0-9@][A-Za-z0-9_.+@-]*', '*', 'g'), 200), ''), '*');
	new.error_signature := coalesce(nullif(left(translate(replace(regexp_replace(regexp_replace(regexp_replace(split_part(left(new.error, 500), chr(10), 1),
		'(constraint|relation|column|table) "([A-Za-z0-9_.]+)"', E'\\1 \\2', 'g'),
		'(steps: "(?:[A-Za-z]+[-_/:. ])+)[^"]*[0-9@][^"]*"', E'\\1*"'),
		'(steps: "[0-9]?[^"0-9@]*[0-9]?"|SQLSTATE [0-9A-Z]{5}'
		|| '|(?:[Ss]tatus|[Cc]ode|"status"|"code"|HTTP(?:/[0-9.]+)?|http|[Ee]rror|returned|responded(?: with)?|answered|response)[ :=(]+[1-5][0-9][0-9][[:>:]]'
		|| '|[45][0-9][0-9] (?:Bad|Un[a-z]+|Payment|Forbidden|Not|Method|Request|Conflict|Gone|Precondition|Too|Internal|Service|Gateway))'
		|| '|"[^"]*"|[A-Za-z0-9_.+-]*[0-9@][A-Za-z0-9_.+@-]*', chr(1) || E'\\1' || chr(2), 'g'),
		chr(1) || chr(2), '*'), chr(1) || chr(2), ''), 200), ''), '*');
	if strpos(new.error, 'the message may have run before the database was restored') > 0 then
		new.lost_call := true;
	end if;
	if tg_op = 'UPDATE' and new.last_failed_at <> old.last_failed_at then
		new.stack := null;
		new.earlier_errors := (jsonb_build_array(jsonb_build_object(
			'attempt', old.attempts, 'at', old.last_failed_at, 'error', left(old.error, 1000)))
			|| coalesce(old.earlier_errors, '[]')) - 20;
	end if;
	return new;
end
$describe_failure$;
-- +goose StatementEnd

insert into ackafter.features (name, version) values ('lost_calls', 1);

---- create above / drop below ----

-- +goose Down

-- +goose StatementBegin
create or replace function ackafter.describe_failure() returns trigger
language plpgsql set search_path = pg_catalog, pg_temp as $describe_failure$
begin
	new.error_pattern := coalesce(nullif(left(regexp_replace(regexp_replace(split_part(left(new.error, 500), chr(10), 1),
		'(constraint|relation|column|table) "([A-Za-z0-9_.]+)"', E'\\1 \\2', 'g'),
		'"[^"]*"|[A-Za-z0-9_.+-]*[0-9@][A-Za-z0-9_.+@-]*', '*', 'g'), 200), ''), '*');
	new.error_signature := coalesce(nullif(left(translate(replace(regexp_replace(regexp_replace(regexp_replace(split_part(left(new.error, 500), chr(10), 1),
		'(constraint|relation|column|table) "([A-Za-z0-9_.]+)"', E'\\1 \\2', 'g'),
		'(steps: "(?:[A-Za-z]+[-_/:. ])+)[^"]*[0-9@][^"]*"', E'\\1*"'),
		'(steps: "[0-9]?[^"0-9@]*[0-9]?"|SQLSTATE [0-9A-Z]{5}'
		|| '|(?:[Ss]tatus|[Cc]ode|"status"|"code"|HTTP(?:/[0-9.]+)?|http|[Ee]rror|returned|responded(?: with)?|answered|response)[ :=(]+[1-5][0-9][0-9][[:>:]]'
		|| '|[45][0-9][0-9] (?:Bad|Un[a-z]+|Payment|Forbidden|Not|Method|Request|Conflict|Gone|Precondition|Too|Internal|Service|Gateway))'
		|| '|"[^"]*"|[A-Za-z0-9_.+-]*[0-9@][A-Za-z0-9_.+@-]*', chr(1) || E'\\1' || chr(2), 'g'),
		chr(1) || chr(2), '*'), chr(1) || chr(2), ''), 200), ''), '*');
	if tg_op = 'UPDATE' and new.last_failed_at <> old.last_failed_at then
		new.stack := null;
		new.earlier_errors := (jsonb_build_array(jsonb_build_object(
			'attempt', old.attempts, 'at', old.last_failed_at, 'error', left(old.error, 1000)))
			|| coalesce(old.earlier_errors, '[]')) - 20;
	end if;
	return new;
end
$describe_failure$;
-- +goose StatementEnd

alter table ackafter.failed_messages drop column lost_call;
alter table ackafter.operator_actions drop column edited_body;
delete from ackafter.features where name operator(pg_catalog.=) 'lost_calls';
