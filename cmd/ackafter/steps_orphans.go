package main

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/steps"
)

func orphans(ctx context.Context, c *invocation) error {
	const extent = "Without an ID, this includes calls that you have not seen in the list"
	c.actorFlag()
	undo := c.flags.Bool("undo", false, "cancel the completed calls, so that no retry can commit them, and print the compensations to send")
	yes := c.flags.Bool("yes", false, "confirm --undo. "+extent)
	minAge := time.Hour
	c.durationFlag(&minAge, "older-than", "with --undo, skip calls that are younger than this `duration` (default 1h)")
	if err := c.open(ctx); err != nil {
		return err
	}
	switch {
	case *undo && *yes:
		return undoOrphans(ctx, c, minAge)
	case *undo:
		return usagef("after --undo, a retry of these requests fails, and each call must be compensated, "+
			"so first check that your own tables have not booked it. %s. Add --yes to confirm", extent)
	case c.id != "":
		return usagef("an ID selects the scope for --undo; to list its steps, use `ackafter steps show`")
	}
	return c.printReport(operator.Orphans(ctx, c.pool, c.schema))
}

// undoOrphans leaves the compensations due, because the CLI cannot call a provider.
func undoOrphans(ctx context.Context, c *invocation, minAge time.Duration) error {
	store, err := steps.New(c.pool, steps.Config{Schema: c.schema})
	if err != nil {
		return err
	}
	defer store.Close()
	errDue := errors.New("an operator has canceled the step")
	var canceled [][]any
	undoErr := store.UndoOrphans(ctx, minAge, func(ctx context.Context, o steps.Orphan) error {
		if o.State != "done" || (c.id != "" && c.id != o.ScopeID) {
			return nil
		}
		err := steps.Undo(ctx, o.Scope, o.Step, func(_ context.Context, key string, result json.RawMessage) error {
			canceled = append(canceled, []any{o.ScopeID, o.ScopeName, o.Step, string(result), key})
			return steps.NotSent(errDue)
		})
		if !errors.Is(err, errDue) {
			return err
		}
		return recordAction(ctx, c, "undo", steprow.ActionNote(steprow.StepID{Scope: o.ScopeName, ScopeID: o.ScopeID, Name: o.Step}, "compensation due"))
	})
	r := operator.Report{
		Title: "Canceled calls",
		None:  "No call was canceled. Calls younger than --older-than are skipped.",
		Advice: "Nothing is compensated yet. The application's next Store.UndoOrphans sends these compensations. " +
			"Otherwise send each with its key, unless your own tables have booked the call, " +
			"and then run `ackafter steps resolve --no-effect`.",
		Columns: []string{"id", "scope", "step", "result", "compensation_key"},
		Rows:    canceled,
	}
	return errors.Join(undoErr, c.printReport(r, nil))
}
