package operator

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/migrations"
)

// StepID identifies a step.
type StepID struct{ Scope, ID, Step string }

// StepFilter selects steps. A field with its zero value selects all.
type StepFilter struct {
	Scope, Step string
	// Since is compared with the earliest time of the step's call, which is the time of its message.
	Since time.Time
}

// StartedStep is a step whose call has an unknown outcome.
type StartedStep struct {
	StepID
	CallKey string
	// Lost reports that the outcome is unknown only because a restore may have lost the call.
	Lost bool
	// Interrupted reports that its message has been replayed and now requires action, so that no retry repeats the
	// call. That includes a call that was in progress during the backup.
	Interrupted bool
}

const startedStepsSQL = `select scope, scope_id, step, call_key, error is not distinct from $1::text,
	(origin_name, origin_id) in (select subscriber_id, message_id from {schema}.failed_messages
		where ` + failedrow.LostCall + ` and ` + failedrow.Unscheduled + `) is true
from {schema}.steps where finished_at is null and state::text = 'started'
	and $2::text in ('', scope) and $3::text in ('', step) and started_at >= $4::timestamptz
order by started_at`

// StartedSteps returns the steps of f whose call has an unknown outcome, oldest first.
func StartedSteps(ctx context.Context, pool *pgxpool.Pool, schema string, f StepFilter) (all []StartedStep, err error) {
	if err := migrations.CheckFeature(ctx, pool, schema, recoveriesFeature); err != nil {
		return nil, err
	}
	err = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) (err error) {
		rows, _ := tx.Query(ctx, pgtext.InSchema(schema, startedStepsSQL), replay.StepError, f.Scope, f.Step, f.Since)
		all, err = pgx.CollectRows(rows, pgx.RowToStructByPos[StartedStep])
		return err
	})
	return all, pgtx.WithRemedy(err, schema, pgtx.Grants{"steps": "select", "failed_messages": "select"})
}

// messagesOfStepSQL leaves out the messages whose retry is risky, or that only wait for their turn.
const messagesOfStepSQL = `select distinct subscriber_id, message_id from {schema}.steps r,
	lateral (values (r.origin_name, r.origin_id), (r.scope, r.scope_id)
		union all select u.name, u.id from jsonb_to_recordset(r.used_by) u (name text, id text)) users (name, id),
	lateral (select subscriber_id, message_id from {schema}.failed_messages
		where subscriber_id = users.name collate "C" and message_id = users.id collate "C" and ` + failedrow.HandlerFailed + ` offset 0) m
where (r.scope, r.scope_id, r.step) = ($1::text, $2::text, $3::text) order by 1, 2`

// MessagesOfStep returns the messages that use a step, and are set aside because their handler has failed.
func MessagesOfStep(ctx context.Context, pool *pgxpool.Pool, schema string, id StepID) (all []failures.Match, err error) {
	err = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		rows, _ := tx.Query(ctx, pgtext.InSchema(schema, messagesOfStepSQL), id.Scope, id.ID, id.Step)
		var m failures.Match
		_, err := pgx.ForEachRow(rows, []any{&m.Subscriber, &m.ID}, func() error {
			all = append(all, m)
			return nil
		})
		return err
	})
	return all, pgtx.WithRemedy(err, schema, pgtx.Grants{"steps": "select", "failed_messages": "select"})
}
