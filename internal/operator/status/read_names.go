package status

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/skipscan"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// ReadNames is like [ReadWorkers], but lists every subscriber, destination and webhook source that [Read]
// does. It counts nothing, so its findings and figures are incomplete.
func ReadNames(ctx context.Context, pool *pgxpool.Pool, schema string) (*Status, error) {
	return read(ctx, pool, schema, (*reader).workers, (*reader).pauses, (*reader).knownSubscribers, (*reader).backlogNames)
}

// distinctSQL selects the values of the first column of an index, in order.
func distinctSQL(table, column string) string {
	return skipscan.SQL("{schema}."+table, column) + " order by name"
}

const eventDestinationsSQL = `with recursive groups as (
	(select shard, destination from {schema}.outbox order by shard, destination limit 1)
	union all
	select n.* from groups g, lateral (select shard, destination from {schema}.outbox
		where (shard, destination) > (g.shard, g.destination) order by shard, destination limit 1) n)
select distinct destination from groups`

// backlogNames adds the names for which work waits, even if they have never had a worker.
func (r *reader) backlogNames(ctx context.Context) {
	var name string
	dest := []any{&name}
	addDestination := func() { r.subscriber(failedrow.SubscriberOf(name)) }
	r.each(ctx, distinctSQL("failed_messages", "subscriber_id"), nil, dest, func() { r.subscriber(name) })
	r.each(ctx, eventDestinationsSQL, nil, dest, addDestination)
	r.each(ctx, distinctSQL("outbox_scheduled", "destination"), nil, dest, addDestination)
	r.each(ctx, distinctSQL("webhook_deliveries", "source"), nil, dest, func() {
		r.status.Webhooks = append(r.status.Webhooks, Webhooks{Source: name})
	})
}
