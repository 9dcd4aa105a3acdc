package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/plaintext"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/outbox"
)

// ErrNotScheduled is wrapped by [CancelEvent] if no scheduled event has the ID.
var ErrNotScheduled = errors.New("no scheduled event has this ID: it may have become due, or have been canceled already")

// ErrTimersChanged is wrapped by [CancelEvent] if the scheduled events are not those that an operator has seen.
var ErrTimersChanged = errors.New("an event with this ID was scheduled, moved or removed after the form was loaded")

// Record adds an action that concerns no single message to the history. An empty actor means the database role.
func Record(ctx context.Context, tx pgx.Tx, schema, actor, action, subscriber, note string) error {
	_, err := tx.Exec(ctx, `insert into `+pgtext.Table(schema, "operator_actions")+` (actor, action, subscriber_id, message_id, note)
values (coalesce(nullif($1::text, ''), current_user::text), $2::text, $3::text, '', $4::text)`,
		pgx.QueryExecModeExec, plaintext.Short(actor, 200), action, subscriber, note)
	return err
}

// maxTimers limits the events that a [Timers] describes.
const maxTimers = 10

// Timers are the scheduled events with one ID.
type Timers struct {
	Count int
	First []Timer // those that are due first
	// Revision changes with any of the events.
	Revision string
}

// Timer is a scheduled event.
type Timer struct {
	Destination, Topic, Key string
	Due                     time.Time
}

// ReadTimers returns the events that [CancelEvent] would delete.
func ReadTimers(ctx context.Context, pool *pgxpool.Pool, schema, id string) (timers Timers, err error) {
	err = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) (err error) {
		timers, err = readTimers(ctx, tx, schema, id)
		return err
	})
	return timers, err
}

func readTimers(ctx context.Context, tx pgx.Tx, schema, id string) (timers Timers, err error) {
	rows, _ := tx.Query(ctx, `select destination, aggregatetype, coalesce(aggregateid, ''), not_before, count(*) over (),
	sum(hashtextextended(concat(seq, ' ', extract(epoch from not_before)), 0)) over ()::text
from `+pgtext.Table(schema, "outbox_scheduled")+` where id = $1::text order by not_before limit $2::int`,
		pgx.QueryExecModeDescribeExec, pgtext.Sanitize(id), maxTimers)
	var t Timer
	_, err = pgx.ForEachRow(rows, []any{&t.Destination, &t.Topic, &t.Key, &t.Due, &timers.Count, &timers.Revision}, func() error {
		timers.First = append(timers.First, t)
		return nil
	})
	return timers, pgrole.WithRemedy(err, schema, pgrole.Grants{"outbox_scheduled": "select"})
}

// The note of a cancellation has these terms, by which a search finds it. They include their punctuation, because the
// operator's reason may mention another ID or key.
func eventTerm(id string) string { return fmt.Sprintf("scheduled event %q: ", id) }
func keyTerm(key string) string  { return fmt.Sprintf("; key %q, destination ", key) }

// cancellationNote describes the canceled events, because nothing else remains of them.
func cancellationNote(id string, timers Timers, reason string) string {
	note := eventTerm(id) + plaintext.Short(reason, 1000)
	for _, t := range timers.First {
		note += fmt.Sprintf("%s%q, due %s", keyTerm(t.Key), t.Destination, Time(t.Due))
	}
	return plaintext.Short(note, 4000)
}

// CancelEvent deletes the scheduled events with this ID, and records that in the history. An empty actor
// means the database role. Unless revision is empty, it must be that of their [Timers]. If the ID is invalid, the
// error wraps outbox.ErrInvalid.
func CancelEvent(ctx context.Context, pool *pgxpool.Pool, schema, id, revision, actor, note string) error {
	if err := migrations.CheckFeature(ctx, pool, schema, "outbox_scheduled"); err != nil {
		return err
	}
	return pgtx.Durably(ctx, pool, func(tx pgx.Tx) error {
		timers, err := readTimers(ctx, tx, schema, id)
		if err != nil {
			return err
		}
		if revision != "" && timers.Count > 0 && timers.Revision != revision {
			return fmt.Errorf("event %.100q: %w", id, ErrTimersChanged)
		}
		canceled, err := outbox.Writer{Schema: schema}.Cancel(ctx, tx, id)
		if err != nil {
			return err
		}
		if !canceled {
			return fmt.Errorf("event %.100q: %w", id, ErrNotScheduled)
		}
		err = Record(ctx, tx, schema, actor, "cancel", outbox.Subscriber, cancellationNote(id, timers, note))
		return pgrole.WithRemedy(err, schema, pgrole.HistoryGrants)
	})
}
