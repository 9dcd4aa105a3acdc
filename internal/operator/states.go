package operator

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// In these statements, $1 lists subscribers, and $2 lists message IDs. They use no join,
// because Citus may have distributed processed_messages.
const (
	ofMessagesSQL = ` where subscriber_id = any ($1::text[]) and message_id = any ($2::text[])`

	statesSQL = `select subscriber_id, message_id, 'processed', processed_at from {schema}.processed_messages` + ofMessagesSQL + `
union all select subscriber_id, message_id, 'set_aside', failed_at from {schema}.failed_messages` + ofMessagesSQL + `
union all select subscriber_id, message_id, 'discarded', discarded_at from {schema}.discarded_messages` + ofMessagesSQL

	// discardActionsSQL finds the messages whose discarded copy has expired.
	discardActionsSQL = `
union all select subscriber_id, message_id, 'discarded', acted_at
from (select distinct on (subscriber_id, message_id) subscriber_id, message_id, action, acted_at
	from {schema}.operator_actions` + ofMessagesSQL + ` order by subscriber_id, message_id, id desc) latest
where action = 'discard'`
)

// sightings holds, for each state, the latest time that a table has for one message.
type sightings map[failures.State]time.Time

// state follows the rules of failures.Store.Lookup.
func (s sightings) state() failures.State {
	_, isSetAside := s[failures.StateSetAside]
	discardedAt, wasDiscarded := s[failures.StateDiscarded]
	firstSeen, hasRecord := s[failures.StateProcessed]
	switch {
	case isSetAside:
		return failures.StateSetAside
	case wasDiscarded && !discardedAt.Before(firstSeen): // otherwise the ID has arrived again
		return failures.StateDiscarded
	case hasRecord:
		return failures.StateProcessed
	}
	return failures.StateUnknown
}

// States returns the state of each message. It reads all tables with one statement, so it does not miss a
// message that moves between them. A message stays discarded after its copy has expired, if the history shows that.
func States(ctx context.Context, pool *pgxpool.Pool, schema string, messages []failures.Match) ([]failures.State, error) {
	var seen map[failures.Match]sightings
	err := pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) (err error) {
		seen, err = readSightings(ctx, tx, schema, messages)
		return err
	})
	if err != nil {
		needed := pgrole.Grants{"processed_messages": "select", "failed_messages": "select", "discarded_messages": "select"}
		return nil, pgrole.WithRemedy(err, schema, needed)
	}
	states := make([]failures.State, len(messages))
	for i, m := range messages {
		states[i] = seen[m].state()
	}
	return states, nil
}

func readSightings(ctx context.Context, tx pgx.Tx, schema string, messages []failures.Match) (map[failures.Match]sightings, error) {
	catalog, err := pgrole.ReadCatalog(ctx, tx, schema, "operator_actions")
	if err != nil {
		return nil, err
	}
	sql := statesSQL
	if catalog.Can("select", "operator_actions") {
		sql += discardActionsSQL
	}
	subscribers, ids := columnsOf(messages)
	seen := map[failures.Match]sightings{}
	var m failures.Match
	var state failures.State
	var at time.Time
	rows, _ := tx.Query(ctx, pgtext.InSchema(schema, sql), pgx.QueryExecModeDescribeExec, subscribers, ids)
	_, err = pgx.ForEachRow(rows, []any{&m.Subscriber, &m.ID, &state, &at}, func() error {
		if seen[m] == nil {
			seen[m] = sightings{}
		}
		if at.After(seen[m][state]) {
			seen[m][state] = at
		}
		return nil
	})
	return seen, err
}

func columnsOf(messages []failures.Match) (subscribers, ids []string) {
	for _, m := range messages {
		subscribers = append(subscribers, m.Subscriber)
		ids = append(ids, m.ID)
	}
	return subscribers, ids
}
