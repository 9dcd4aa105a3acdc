package otel

import (
	"github.com/jackc/pgx/v5"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/ackafter/ackafter/internal/operator/status"
)

// gauge is a metric that is read from a table.
type gauge struct {
	name, unit, description string
	keys                    []attribute.Key
	table                   string
	query                   string // {schema} is the schema; each row is an array of attribute values and a number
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

// tableGauges returns the gauge definitions, without instruments.
func tableGauges() []*gauge {
	return []*gauge{{
		name:        "ackafter.set_aside.messages",
		unit:        "{message}",
		description: "Messages and events in failed_messages.",
		table:       failedMessages,
		keys:        []attribute.Key{keySubscriber, keyReason, keyState},
		query:       status.SetAsideGaugeSQL,
	}, {
		name:        "ackafter.set_aside.due.age",
		unit:        "s",
		description: "How long the oldest retry that is due has waited for a worker.",
		table:       failedMessages,
		keys:        []attribute.Key{keySubscriber},
		query:       status.DueAgeGaugeSQL,
	}, {
		name:        "ackafter.outbox.age",
		unit:        "s",
		description: "Age of the oldest event that is waiting or being retried.",
		table:       "outbox",
		keys:        []attribute.Key{keyOutbox},
		query:       status.OutboxAgeGaugeSQL,
	}, {
		name:        "ackafter.webhook.age",
		unit:        "s",
		description: "Age of the oldest webhook that waits for a worker.",
		table:       "webhook_deliveries",
		keys:        []attribute.Key{keySource},
		query:       status.WebhookAgeGaugeSQL,
	}}
}
