package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/migrations"
)

// RetriedAdvice replaces the resolutions of a step that a worker is going to reach again.
const RetriedAdvice = "No operator is needed yet: a worker retries the message, and repeats the call only if that is safe."

// Steps reports external calls whose outcome is unknown. It omits a call that is within its timeouts
// and has not failed.
func Steps(ctx context.Context, pool *pgxpool.Pool, schema string) (Report, error) {
	return readUncertainSteps(ctx, pool, schema, Report{})
}

// AllSteps is [Steps] without a limit on the number of rows.
func AllSteps(ctx context.Context, pool *pgxpool.Pool, schema string) (Report, error) {
	return readUncertainSteps(ctx, pool, schema, Report{unlimited: true})
}

// ResolvableSteps is [AllSteps] for only the calls that are status.OpenCall.Resolvable.
func ResolvableSteps(ctx context.Context, pool *pgxpool.Pool, schema string) (Report, error) {
	r, err := AllSteps(ctx, pool, schema)
	if err != nil {
		return r, err
	}
	column := slices.Index(r.Columns, "resolvable")
	if slices.ContainsFunc(r.Rows, func(row []any) bool { return row[column] == nil }) {
		return r, errors.New("this role cannot see which steps are resolvable: `ackafter grants ROLE --uses operator` prints the privileges")
	}
	r.Rows = slices.DeleteFunc(r.Rows, func(row []any) bool { return row[column] != true })
	r.OpenSteps = nil
	r.None = "No call can be resolved from a list now. `ackafter steps` lists the others."
	return r, nil
}

// uncertainStepsSQL leaves the columns next and resolvable to describeCalls.
const uncertainStepsSQL = `select scope_id as id, scope, step, state::text, call_key, started_at as started,
	left(` + steprow.ErrorSQL + `, 1000) as error, null::text as next, null::bool as resolvable, busy_until as settled_at, ` + originSQL + `
from {schema}.steps where finished_at is null and ` + steprow.OverdueOrFailed + ` order by started_at`

func readUncertainSteps(ctx context.Context, pool *pgxpool.Pool, schema string, r Report) (Report, error) {
	r.Title = "Calls with an unknown outcome"
	r.None = "No calls have an unknown outcome, except any that may still be running."
	r.Advice = stepsAdvice
	r, err := r.read(ctx, pool, schema, migrations.Steps, uncertainStepsSQL)
	if err != nil {
		return r, err
	}
	r.hidden = 2 // only `steps resolve --file` needs resolvable and settled_at
	for _, row := range r.Rows {
		text := func(column int) string { return fmt.Sprint(row[column]) }
		r.OpenSteps = append(r.OpenSteps,
			OpenStep{ScopeID: text(0), Scope: text(1), Name: text(2), Undoing: text(3) == "undoing", CallKey: text(4), Origin: text(len(row) - 1)})
	}
	if err := r.describeCalls(ctx, pool, schema); err != nil {
		return r, err
	}
	return r.withMessages(ctx, pool, schema)
}

// describeCalls says for each row whether it needs an operator, unless the role cannot read the messages.
func (r *Report) describeCalls(ctx context.Context, pool *pgxpool.Pool, schema string) error {
	if len(r.Rows) == 0 {
		return nil
	}
	var ids []string
	for _, s := range r.OpenSteps {
		ids = append(ids, s.ScopeID)
	}
	calls, err := status.ReadOpenCalls(ctx, pool, schema, ids)
	if errors.As(err, new(status.UnreadableError)) || errors.Is(err, migrations.ErrOutdated) {
		return nil
	}
	byID := map[steprow.StepID]status.OpenCall{}
	for _, c := range calls {
		byID[c.StepID()] = c
	}
	next, resolvable := slices.Index(r.Columns, "next"), slices.Index(r.Columns, "resolvable")
	for i, s := range r.OpenSteps {
		c, isOpen := byID[steprow.StepID{Scope: s.Scope, ScopeID: s.ScopeID, Name: s.Name}]
		r.Rows[i][resolvable] = isOpen && c.Resolvable()
		if isOpen {
			r.Rows[i][next] = c.Next()
			r.OpenSteps[i].Retried = c.Retried()
		}
	}
	if !slices.ContainsFunc(r.OpenSteps, func(s OpenStep) bool { return !s.Retried }) {
		r.Advice = RetriedAdvice
	}
	return err
}
