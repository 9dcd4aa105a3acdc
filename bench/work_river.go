package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

// riverJob is an order as a job that is unique by its message ID.
type riverJob struct {
	ID      string `json:"id" river:"unique"`
	Account int    `json:"account"`
	Amount  int    `json:"amount"`
}

// Kind implements river.JobArgs.
func (riverJob) Kind() string { return "order" }

// InsertOpts implements river.JobArgsWithInsertOpts.
func (riverJob) InsertOpts() river.InsertOpts {
	return river.InsertOpts{UniqueOpts: river.UniqueOpts{ByArgs: true}}
}

// riverEvent is the job with which River publishes an event.
type riverEvent struct {
	ID string `json:"id"`
}

// Kind implements river.JobArgs.
func (riverEvent) Kind() string { return "event" }

// tuneRiverPlans saves the server from planning River's statements again for each job.
func tuneRiverPlans(cfg *pgxpool.Config) {
	cfg.ConnConfig.RuntimeParams["plan_cache_mode"] = "force_generic_plan"
	cfg.ConnConfig.RuntimeParams["enable_seqscan"] = "off" // a generic plan may date from an empty table
}

// runRiver inserts a unique job for each delivery. The worker completes the job in the transaction
// of its effect, which makes that effect happen exactly once.
func (w *work) runRiver(ctx context.Context, b broker) error {
	maxWorkers := cmp.Or(w.Case.ConcurrentCalls, 200)
	h := newHandoff(w, 3*maxWorkers)
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[riverJob]) error {
		if err := w.callInJob(ctx); err != nil {
			return err
		}
		if err := completeRiverJob(ctx, w, job, order(job.Args)); err != nil {
			return err
		}
		if !w.Case.Publishes {
			h.committed()
		}
		return nil
	}))
	river.AddWorker(workers, river.WorkFunc(func(context.Context, *river.Job[riverEvent]) error {
		h.committed()
		return nil
	}))
	client, err := w.startRiver(ctx, workers, maxWorkers)
	if err != nil {
		return err
	}
	err = h.run(ctx, b, func(ctx context.Context, batch []order) error { return insertRiverJobs(ctx, client, batch) })
	return errors.Join(err, stopRiver(ctx, client))
}

// startRiver creates River's tables, and starts a client. The caller must pass it to stopRiver.
func (w *work) startRiver(ctx context.Context, workers *river.Workers, maxWorkers int) (*river.Client[pgx.Tx], error) {
	driver := riverpgxv5.New(w.pool)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Schema: w.Schema, Logger: quiet()})
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	cfg := &river.Config{Schema: w.Schema, Workers: workers, Logger: quiet()}
	cfg.Queues = map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: maxWorkers}}
	if w.Case.Tuned { // with its default intervals, River fetches jobs only ten times a second
		cfg.FetchCooldown = 2 * time.Millisecond
		cfg.FetchPollInterval = 20 * time.Millisecond
	}
	client, err := river.NewClient(driver, cfg)
	if err != nil {
		return nil, err
	}
	return client, client.Start(ctx)
}

func stopRiver(ctx context.Context, client *river.Client[pgx.Tx]) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return client.Stop(ctx)
}

// completeRiverJob applies o and completes its job in one transaction.
func completeRiverJob[T river.JobArgs](ctx context.Context, w *work, job *river.Job[T], o order) error {
	return pgx.BeginFunc(ctx, w.pool, func(tx pgx.Tx) error {
		time.Sleep(w.Case.HandlerTime)
		if w.Case.Publishes {
			if _, err := river.ClientFromContext[pgx.Tx](ctx).InsertTx(ctx, tx, riverEvent{o.ID}, nil); err != nil {
				return err
			}
		}
		if _, err := tx.Exec(ctx, w.sql.update, o.Account, o.Amount); err != nil {
			return err
		}
		_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
		return err
	})
}

func insertRiverJobs(ctx context.Context, client *river.Client[pgx.Tx], batch []order) error {
	var jobs []river.InsertManyParams
	for _, o := range batch {
		jobs = append(jobs, river.InsertManyParams{Args: riverJob(o)})
	}
	if len(jobs) == 1 {
		_, err := client.Insert(ctx, jobs[0].Args, nil)
		return err
	}
	_, err := client.InsertMany(ctx, jobs)
	return err
}
