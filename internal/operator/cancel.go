package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/plaintext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/outbox"
)

// ErrNotScheduled is wrapped by [CancelEvent] if no scheduled event has the ID.
var ErrNotScheduled = errors.New("no scheduled event has this ID: it may have become due, or have been canceled already")

// Record adds an action that concerns no single message to the history. An empty actor means the database role.
func Record(ctx context.Context, tx pgx.Tx, schema, actor, action, subscriber, note string) error {
	_, err := tx.Exec(ctx, `insert into `+pgx.Identifier{schema, "operator_actions"}.Sanitize()+` (actor, action, subscriber_id, message_id, note)
values (coalesce(nullif($1::text, ''), current_user::text), $2::text, $3::text, '', $4::text)`,
		pgx.QueryExecModeExec, plaintext.Short(actor, 200), action, subscriber, note)
	return err
}

// CancelEvent deletes the scheduled events with this ID, and records that in the history. An empty actor
// means the database role. If the ID is invalid, the error wraps outbox.ErrInvalid.
func CancelEvent(ctx context.Context, pool *pgxpool.Pool, schema, id, actor, note string) error {
	if err := migrations.CheckFeature(ctx, pool, schema, "outbox_scheduled"); err != nil {
		return err
	}
	return pgtx.Durably(ctx, pool, func(tx pgx.Tx) error {
		canceled, err := outbox.Writer{Schema: schema}.Cancel(ctx, tx, id)
		if err != nil {
			return err
		}
		if !canceled {
			return fmt.Errorf("event %.100q: %w", id, ErrNotScheduled)
		}
		note := plaintext.Short(fmt.Sprintf("scheduled event %q: %s", id, note), 2000)
		err = Record(ctx, tx, schema, actor, "cancel", outbox.Subscriber, note)
		return pgtx.WithRemedy(err, schema, pgtx.HistoryGrants)
	})
}
