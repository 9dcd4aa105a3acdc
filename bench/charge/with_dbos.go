package charge

import (
	"context"
	"errors"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
	"github.com/jackc/pgx/v5"
)

// EnqueueWorkflow starts a payment with DBOS. key must be the same if the request is sent again.
func EnqueueWorkflow(client dbos.Client, tx pgx.Tx, key string, p Payment) error {
	_, err := dbos.Enqueue[bool](client, "orders", "charge", p, dbos.WithEnqueueWorkflowID(key), dbos.WithEnqueueTransaction(tx))
	return err
}

// RegisterWorkflow registers the workflow of EnqueueWorkflow.
func RegisterWorkflow(app dbos.Context, source *dbos.DataSource, provider Provider) error {
	dbos.RegisterWorkflow(app, func(ctx dbos.Context, p Payment) (paid bool, err error) {
		key, err := dbos.GetWorkflowID(ctx)
		if err != nil {
			return false, err
		}
		chargeID, err := dbos.RunAsStep(ctx, func(ctx context.Context) (string, error) {
			chargeID, err := provider(ctx, key, p)
			if errors.Is(err, ErrDeclined) { // a result, so that it is not retried
				return "", nil
			}
			return chargeID, err
		}, dbos.WithStepMaxRetries(100))
		if err != nil {
			return false, err
		}
		return dbos.RunAsTransaction(ctx, source, func(ctx context.Context, tx dbos.Tx) (paid bool, err error) {
			if chargeID == "" {
				_, err = tx.Exec(ctx, reopen, p.Order)
			} else {
				_, err = tx.Exec(ctx, markPaid, p.Order, chargeID)
			}
			return chargeID != "", err
		})
	}, dbos.WithWorkflowName("charge"))
	_, err := dbos.RegisterQueue(app, "orders")
	return err
}
