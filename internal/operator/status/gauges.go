package status

import (
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/outbox"
)

// This file has the queries of otel.WatchTables, so that its module need not know the states of failed_messages.
// In each, {schema} stands for the schema. A row is an array of attribute values and a number.
// The queries of queues skip through the primary key to each head, so their cost does not grow with a backlog.

// SetAsideGaugeSQL counts the rows of failed_messages by subscriber, reason and state.
const SetAsideGaugeSQL = `select array[subscriber_id, reason, state], count(*)::float8
from (select subscriber_id, reason, case when ` + failedrow.OnlyWaited + ` then 'waiting'
	when ` + failedrow.ForGood + ` then 'for_good' else 'retrying' end as state from {schema}."failed_messages") as f
group by subscriber_id, reason, state`

// DueAgeGaugeSQL returns how long the oldest due retry of each subscriber has waited.
const DueAgeGaugeSQL = `select array[subscriber_id], date_part('epoch', now() - min(next_attempt_at)) from {schema}."failed_messages"
where ` + failedrow.Due + ` and ` + failedrow.NotBehind + ` group by subscriber_id`

// OutboxAgeGaugeSQL returns the age of the oldest unpublished event of each destination.
const OutboxAgeGaugeSQL = `with recursive head as (
	(select shard, destination, created_at from {schema}."outbox" order by shard, destination, seq limit 1)
	union all
	select n.* from head, lateral (select shard, destination, created_at from {schema}."outbox"
		where (shard, destination) > (head.shard, head.destination) order by shard, destination, seq limit 1) as n)
select array[destination], date_part('epoch', now() - min(created_at)) from (select destination, created_at from head
	union all
	select substr(subscriber_id, length('` + outbox.Subscriber + `/') + 1), coalesce(message_time, failed_at) from {schema}."failed_messages"
	where subscriber_id >= '` + outbox.Subscriber + `' and subscriber_id < '` + outbox.Subscriber + `0' and event_id is not null
		and ` + failedrow.Pending + `) as unpublished
group by destination`

// WebhookAgeGaugeSQL returns the age of the oldest stored webhook of each source.
const WebhookAgeGaugeSQL = `with recursive head as (
	(select source, received_at from {schema}."webhook_deliveries" order by source, seq limit 1)
	union all
	select n.* from head, lateral (select source, received_at from {schema}."webhook_deliveries" where source > head.source order by source, seq limit 1) as n)
select array[source], date_part('epoch', now() - received_at) from head`
