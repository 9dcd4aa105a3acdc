package main

import (
	"cmp"
	"context"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
)

// dbosWindow is the number of workflows that may run at once.
const dbosWindow = 100

// runDBOS starts a workflow with the message's ID for each delivery. Its last step is a transaction on the
// pool of the system database, which commits the effect together with the step's checkpoint.
func (w *work) runDBOS(ctx context.Context, b broker) error {
	// Shutdown ends the context of DBOS, after the last workflows have recorded their status.
	app, err := dbos.NewContext(context.WithoutCancel(ctx), dbos.Config{
		AppName: subscriber, ApplicationVersion: "1", SystemDBPool: w.pool, DatabaseSchema: w.Schema, Logger: quiet(),
	})
	if err != nil {
		return err
	}
	source, err := dbos.NewDataSource(app, w.pool, dbos.WithDataSourceSchema(w.Schema))
	if err != nil {
		return err
	}
	h := newHandoff(w, cmp.Or(w.Case.ConcurrentCalls, dbosWindow))
	book := func(ctx dbos.Context, o order) (bool, error) {
		if w.Case.CallTime > 0 {
			if _, err := dbos.RunAsStep(ctx, w.call); err != nil {
				return false, err
			}
		}
		booked, err := dbos.RunAsTransaction(ctx, source, func(ctx context.Context, tx dbos.Tx) (bool, error) {
			_, err := tx.Exec(ctx, w.sql.update, o.Account, o.Amount)
			return err == nil, err
		})
		if err == nil {
			h.committed()
		}
		return booked, err
	}
	dbos.RegisterWorkflow(app, book)
	if err := dbos.Launch(app); err != nil {
		return err
	}
	defer dbos.Shutdown(app, closeTimeout)
	return h.run(ctx, b, func(_ context.Context, batch []order) error {
		for _, o := range batch {
			if _, err := dbos.RunWorkflow(app, book, o, dbos.WithWorkflowID(o.ID)); err != nil {
				return err
			}
		}
		return nil
	})
}
