//go:build unix

package promises

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestOneEffectPerTick(t *testing.T) {
	t.Parallel()
	run(t, "replicas are killed", replicasAreKilled)
	runInCallStyles(t, "replicas are killed", replicasAreKilled)
	run(t, "failed ticks", failedTicks)
	run(t, "long downtime", longDowntime)
}

// ticking books the time of each tick.
func ticking(app *ackafter.App, s settings) error {
	handle := func(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
		return book(ctx, tx, tick.At.Format(time.RFC3339))
	}
	app.Every(ackafter.Periodic{
		Name: "clock", Consumer: "jobs", Interval: s.TickInterval, CatchUp: 6 * day, Handler: consumer.JSON(handle), Configure: s.configure(app),
	})
	return nil
}

// Both replicas of a job are killed at the commit of a tick, and two ticks pass before others start.
func replicasAreKilled(t *testing.T, f *fixture) {
	f.settings.TickInterval = time.Second
	first := f.start("ticking")
	second := f.start("ticking")
	since := f.awaitFirstTick()
	commit := f.always(hang, atCommit, "")
	commit.await()

	f.kill(first)
	f.kill(second)
	commit.abort()
	f.db.MustExec(t, "select pg_sleep(2)") // the downtime
	f.start("ticking")
	f.start("ticking")
	f.expectTicks(since)
}

// The transaction that writes a tick fails, and then a tick's handler fails until it is set aside.
func failedTicks(t *testing.T, f *fixture) {
	f.settings.TickInterval = time.Second
	f.start("ticking")
	since := f.awaitFirstTick()
	f.once(disconnect, storingTick, "").await()
	bug := f.always(fail, inHandler, "")
	poll.Until(t, "a tick is set aside", func() bool { return len(f.setAside()) > 0 })

	bug.end()
	f.db.MustExec(t, "select pg_sleep(2)") // later ticks become due
	f.expectTicks(since)
	require.IsIncreasing(t, f.ledger.entries(), "a tick has overtaken the failed one")
}

// An hourly job has missed more ticks than one transaction writes. Later it writes some again, as when a clock is set back.
func longDowntime(t *testing.T, f *fixture) {
	f.settings.TickInterval = time.Hour
	worker := f.start("ticking")
	worker.Await("the job is stored", func() bool { return f.count("periodic_jobs") > 0 })
	worker.Stop()
	since := f.began.Add(-5 * day).Truncate(time.Hour)
	f.db.MustExec(t, "update %s.periodic_jobs set written_until = $1", since.Add(-time.Minute))
	worker = f.start("ticking")
	f.expectTicks(since)
	worker.Stop()

	f.age(3*time.Hour, "periodic_jobs", "written_until")
	copies := f.always(onlyCount, beforeHandler, "clock")
	f.start("ticking")
	copies.await()
	f.awaitEmpty("outbox")
	f.expectTicks(since)
}

func (f *fixture) awaitFirstTick() time.Time {
	f.t.Helper()
	f.ledger.awaitCount(1)
	tick, err := time.Parse(time.RFC3339, f.ledger.entries()[0])
	require.NoError(f.t, err)
	return tick
}

// expectTicks requires one entry for each tick from since until now, and none for the future.
func (f *fixture) expectTicks(since time.Time) {
	f.t.Helper()
	var due []string
	now := time.Now()
	for tick := since; tick.Before(now); tick = tick.Add(f.settings.TickInterval) {
		due = append(due, tick.UTC().Format(time.RFC3339))
	}
	f.retryUntil("the due ticks", func() bool { return f.ledger.has(due[len(due)-1]) && len(f.setAside()) == 0 })
	booked := query(f.t, f.db, pgx.RowTo[string], "select entry from %s.ledger order by entry::timestamptz")
	require.Subset(f.t, booked, due, "a tick is missing")
	require.Equal(f.t, slices.Compact(slices.Clone(booked)), booked, "a tick is repeated")
	require.Zero(f.t, f.db.Int(f.t, "select count(*) from %s.ledger where entry::timestamptz > clock_timestamp()"), "a tick is early")
}
