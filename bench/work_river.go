package main

import (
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

// tuneRiverPlans saves the server from planning River's statements again for each job.
func tuneRiverPlans(cfg *pgxpool.Config) {
	cfg.ConnConfig.RuntimeParams["plan_cache_mode"] = "force_generic_plan"
	cfg.ConnConfig.RuntimeParams["enable_seqscan"] = "off" // a generic plan may date from an empty table
}

// runRiver inserts a unique job for each delivery. The worker completes the job in the transaction
// of its effect, which makes that effect happen exactly once.
func (w *work) runRiver(ctx context.Context, b broker) error {
	driver := riverpgxv5.New(w.pool)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Schema: w.Schema, Logger: quiet()})
	if err != nil {
		return err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	// With its default intervals, River fetches jobs only ten times a second.
	cfg := &river.Config{Schema: w.Schema, Workers: river.NewWorkers(), Logger: quiet(),
		FetchCooldown: 2 * time.Millisecond, FetchPollInterval: 20 * time.Millisecond}
	queue := river.QueueConfig{MaxWorkers: 200}
	cfg.Queues = map[string]river.QueueConfig{river.QueueDefault: queue}
	h := newHandoff(w, 3*queue.MaxWorkers)
	river.AddWorker(cfg.Workers, river.WorkFunc(func(ctx context.Context, job *river.Job[riverJob]) error {
		if err := w.workRiverJob(ctx, job); err != nil {
			return err
		}
		h.committed()
		return nil
	}))
	client, err := river.NewClient(driver, cfg)
	if err != nil {
		return err
	}
	if err := client.Start(ctx); err != nil {
		return err
	}
	err = h.run(ctx, b, func(ctx context.Context, batch []order) error { return insertRiverJobs(ctx, client, batch) })
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return errors.Join(err, client.Stop(stopping))
}

func (w *work) workRiverJob(ctx context.Context, job *river.Job[riverJob]) error {
	return pgx.BeginFunc(ctx, w.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, w.sql.update, job.Args.Account, job.Args.Amount); err != nil {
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
