package otel

import (
	"github.com/jackc/pgx/v5"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/ackafter/ackafter/outbox"
)

// gauge is a metric that is read from a table.
type gauge struct {
	name, unit, description string
	keys                    []attribute.Key
	table                   string
	query                   string // %[1]s is the table, %[2]s failed_messages; each row is an array of attribute values and a number
	instrument              metric.Float64Observable
}

func (g *gauge) scan(row pgx.CollectableRow) (sample, error) {
	s := sample{instrument: g.instrument}
	var values []string
	err := row.Scan(&values, &s.value)
	for i, v := range values {
		s.attributes = append(s.attributes, g.keys[i].String(v))
	}
	return s, err
}

const failedMessages = "failed_messages"

// tableGauges returns the gauge definitions, without instruments. The queue queries skip through the
// primary key to the head of each queue, so their cost does not grow with the backlog.
func tableGauges() []*gauge {
	return []*gauge{{
		name:        "ackafter.set_aside.messages",
		unit:        "{message}",
		description: "Messages and events in failed_messages.",
		table:       failedMessages,
		keys:        []attribute.Key{keySubscriber, keyReason, keyState},
		query: `select array[subscriber_id, reason, state], count(*)::float8
from (select subscriber_id, reason, case when reason in ('behind', 'waiting') then 'waiting'
	when next_attempt_at is null then 'for_good' else 'retrying' end as state from %[1]s) as f
group by subscriber_id, reason, state`,
	}, {
		name:        "ackafter.set_aside.due.age",
		unit:        "s",
		description: "How long the oldest retry that is due has waited for a worker.",
		table:       failedMessages,
		keys:        []attribute.Key{keySubscriber},
		query: `select array[subscriber_id], date_part('epoch', now() - min(next_attempt_at)) from %[1]s
where next_attempt_at <= now() and reason <> 'behind' group by subscriber_id`,
	}, {
		name:        "ackafter.outbox.age",
		unit:        "s",
		description: "Age of the oldest event that is waiting or being retried.",
		table:       "outbox",
		keys:        []attribute.Key{keyOutbox},
		query: `with recursive head as (
	(select shard, destination, created_at from %[1]s order by shard, destination, seq limit 1)
	union all
	select n.* from head, lateral (select shard, destination, created_at from %[1]s
		where (shard, destination) > (head.shard, head.destination) order by shard, destination, seq limit 1) as n)
select array[destination], date_part('epoch', now() - min(created_at)) from (select destination, created_at from head
	union all
	select substr(subscriber_id, length('` + outbox.Subscriber + `/') + 1), coalesce(message_time, failed_at) from %[2]s
	where subscriber_id >= '` + outbox.Subscriber + `' and subscriber_id < '` + outbox.Subscriber + `0' and event_id is not null
		and (next_attempt_at is not null or reason = 'behind')) as unpublished
group by destination`,
	}, {
		name:        "ackafter.webhook.age",
		unit:        "s",
		description: "Age of the oldest webhook that waits for a worker.",
		table:       "webhook_deliveries",
		keys:        []attribute.Key{keySource},
		query: `with recursive head as (
	(select source, received_at from %[1]s order by source, seq limit 1)
	union all
	select n.* from head, lateral (select source, received_at from %[1]s where source > head.source order by source, seq limit 1) as n)
select array[source], date_part('epoch', now() - received_at) from head`,
	}}
}
