package operator

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

// messagesOfStepSQL leaves out the messages whose retry is risky, or that only wait for their turn.
const messagesOfStepSQL = `select distinct subscriber_id, message_id from {schema}.steps r,
	lateral (values (r.origin_name, r.origin_id), (r.scope, r.scope_id)
		union all select u.name, u.id from jsonb_to_recordset(r.used_by) u (name text, id text)) users (name, id),
	lateral (select subscriber_id, message_id from {schema}.failed_messages
		where subscriber_id = users.name collate "C" and message_id = users.id collate "C" and ` + failedrow.HandlerFailed + ` offset 0) m
where (r.scope, r.scope_id, r.step) = ($1::text, $2::text, $3::text) order by 1, 2`

// MessagesOfStep returns the messages that use a step, and are set aside because their handler has failed.
func MessagesOfStep(ctx context.Context, pool *pgxpool.Pool, schema string, id steprow.StepID) (all []failures.Match, err error) {
	err = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		rows, _ := tx.Query(ctx, pgtext.InSchema(schema, messagesOfStepSQL), id.Scope, id.ScopeID, id.Name)
		var m failures.Match
		_, err := pgx.ForEachRow(rows, []any{&m.Subscriber, &m.ID}, func() error {
			all = append(all, m)
			return nil
		})
		return err
	})
	return all, pgrole.WithRemedy(err, schema, pgrole.Grants{"steps": "select", "failed_messages": "select"})
}
