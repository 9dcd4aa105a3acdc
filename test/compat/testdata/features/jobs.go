package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

func init() { parts["jobs"] = app.jobs }

// jobs runs an hourly job after six hours of downtime, of which it catches up three. Each tick adds a row to ticks.
func (a app) jobs(ctx context.Context) {
	ticks := a.schema + ".ticks"
	if a.resuming {
		// The test has moved all stored times, so the calendar continues from a stored tick.
		var last time.Time
		check(a.pool.QueryRow(ctx, "select max(at) from "+ticks).Scan(&last))
		defer a.startJob(ctx, last)()
		a.await(ctx, "max(at) > now() - interval '1 hour' from "+ticks)
		a.runSkippedTicks(ctx)
		var once bool
		check(a.pool.QueryRow(ctx, `select count(*) = count(distinct at)
			and max(at) - min(at) = (count(*) - 1) * interval '1 hour' from `+ticks).Scan(&once))
		fmt.Println("every tick ran once:", once)
		return
	}

	must(a.pool.Exec(ctx, "create table "+ticks+" (at timestamptz)"))
	stop := a.startJob(ctx, time.Time{})
	a.await(ctx, "exists (select from "+a.schema+".periodic_jobs)")
	stop()
	must(a.pool.Exec(ctx, "update "+a.schema+".periodic_jobs set written_until = written_until - interval '6 hours'"))
	defer a.startJob(ctx, time.Time{})()
	a.await(ctx, "count(*) = 3 from "+ticks)
}

// runSkippedTicks runs the listed ticks with the CLI, which is the program's last argument. The job must be running.
func (a app) runSkippedTicks(ctx context.Context) {
	a.await(ctx, "exists (select from "+a.schema+".workers where subscriber_id = 'jobs' and seen_at > now() - interval '5 minutes')")
	var listed string
	check(a.pool.QueryRow(ctx, "select quote_nullable(skipped) || '::timestamptz[]' from "+a.schema+".periodic_jobs").Scan(&listed))
	cmd := exec.CommandContext(ctx, os.Args[len(os.Args)-1], "jobs", "run", "invoices", "--yes")
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	check(cmd.Run())
	a.await(ctx, "coalesce("+listed+" <@ array_agg(at), true) from "+a.schema+".ticks")
}

// startJob runs the job on a calendar that has a tick at the given time.
func (a app) startJob(ctx context.Context, tick time.Time) (stop func()) {
	offset := tick.Sub(tick.Truncate(time.Hour))
	service := must(ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: a.schema, Keep: 30 * day}))
	service.Every(ackafter.Periodic{Name: "invoices", Consumer: "jobs", CatchUp: 3 * time.Hour,
		Next: func(after time.Time) time.Time { return after.Add(-offset).Truncate(time.Hour).Add(time.Hour + offset) },
		Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
			return inbox.ExecOne(ctx, tx, "insert into "+a.schema+".ticks values ($1)", tick.At)
		})})
	return start(ctx, service)
}
