package charge

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
)

type chargeJob struct {
	Payment Payment
	Key     string // not the job's ID, which a restore gives to another job
}

func (chargeJob) Kind() string { return "charge" }

// InsertJob starts a payment with River. key must be the same if the request is sent again.
func InsertJob(ctx context.Context, client *river.Client[pgx.Tx], tx pgx.Tx, key string, p Payment) error {
	_, err := client.InsertTx(ctx, tx, chargeJob{p, key}, nil)
	return err
}

// AddWorker registers the worker of InsertJob.
func AddWorker(workers *river.Workers, pool *pgxpool.Pool, provider Provider) {
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[chargeJob]) error {
		p := job.Args.Payment
		chargeID, err := provider(ctx, job.Args.Key, p)
		declined := errors.Is(err, ErrDeclined)
		if err != nil && !declined {
			return err
		}
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) (err error) {
			if declined {
				_, err = tx.Exec(ctx, reopen, p.Order)
			} else {
				_, err = tx.Exec(ctx, markPaid, p.Order, chargeID)
			}
			if err != nil {
				return err
			}
			_, err = river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
			return err
		})
	}))
}
