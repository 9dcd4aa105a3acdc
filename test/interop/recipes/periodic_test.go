package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"
	_ "time/tzdata" // for CRON_TZ on a machine without time zones

	"github.com/jackc/pgx/v5"
	"github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

type tick struct{ At time.Time }

// addPeriodic runs work on a schedule, such as "*/5 * * * *" or "CRON_TZ=Europe/Berlin 0 6 * * MON-FRI".
// Call it in every replica, before app.Run.
func addPeriodic(ctx context.Context, app *ackafter.App, name, spec string, work func(context.Context, pgx.Tx, tick) error) error {
	schedule, err := cron.NewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow).Parse(spec) // github.com/robfig/cron/v3
	if err != nil {
		return err
	}
	writeNext := func(ctx context.Context, tx pgx.Tx, after time.Time) error {
		next := schedule.Next(after.UTC())
		if next.IsZero() { // a date such as 30 February
			return fmt.Errorf("the schedule %q has no next tick", spec)
		}
		body, _ := json.Marshal(tick{next}) // such a time always marshals
		id := name + "-" + next.Format(time.RFC3339)
		return outbox.Write(ctx, tx, outbox.Event{ID: id, Destination: name, Topic: name, Key: name, Body: body, NotBefore: next})
	}
	handle := func(ctx context.Context, tx pgx.Tx, t tick) error {
		if err := work(ctx, tx, t); err != nil {
			return err
		}
		return writeNext(ctx, tx, t.At)
	}
	app.Consume(ackafter.Consumer{Name: name, Source: app.Local(name), Handler: consumer.JSON(handle)})
	return pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error { return writeNext(ctx, tx, time.Now()) })
}

// startPeriodic starts three replicas.
func (f fixture) startPeriodic(spec string) (stop func()) {
	return f.start(3, func(app *ackafter.App) {
		require.NoError(f.t, addPeriodic(f.t.Context(), app, "report", spec, func(ctx context.Context, tx pgx.Tx, t tick) error {
			return record(ctx, tx, t.At.Format(time.RFC3339))
		}))
	})
}

// monthly returns a schedule whose next tick is at least a week away, and that tick.
func monthly(now time.Time, hour int) (spec string, first time.Time) {
	year, month, day := now.UTC().AddDate(0, 0, 14).Date()
	day = min(day, 28) // which every month has
	first = time.Date(year, month, day, hour, 0, 0, 0, time.UTC)
	return fmt.Sprintf("0 %d %d * *", hour, day), first
}

func months(first time.Time, n int) (ticks []string) {
	for i := range n {
		ticks = append(ticks, first.AddDate(0, i, 0).Format(time.RFC3339))
	}
	return ticks
}

func (f fixture) requireOneSeries() {
	require.Len(f.t, f.strings(`select id from ackafter.outbox_scheduled`), 1)
	f.requireNoFailure()
}

func TestEachTickRunsOnceThroughRestarts(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	spec, first := monthly(time.Now(), 6)
	f.startPeriodic(spec)() // before the first tick
	stop := f.startPeriodic(spec)
	f.fireNext()
	f.fireNext()
	stop()
	f.exec(`update ackafter.outbox_scheduled set not_before = now()`) // the third tick passes while no replica runs

	f.startPeriodic(spec)
	f.drain()
	f.fireNext() // the replicas have written the first tick again, because the real clock has not advanced
	f.fireNext()

	require.Equal(t, months(first, 4), f.effects())
	f.requireOneSeries()
}

func TestChangedScheduleReplacesTheOldOneAfterItsLastTick(t *testing.T) {
	t.Parallel()
	for name, oldHour := range map[string]int{"earlier": 3, "later": 9} {
		t.Run("the old tick is "+name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			now := time.Now()
			oldSpec, lastOld := monthly(now, oldHour)
			newSpec, firstNew := monthly(now, 6)
			stopOld := f.startPeriodic(oldSpec)
			f.startPeriodic(newSpec)
			stopOld()

			for range 4 {
				f.fireNext()
			}

			want := slices.Concat(months(lastOld, 1), months(firstNew, 3))
			slices.Sort(want)
			require.Equal(t, want, f.effects())
			f.requireOneSeries()
		})
	}
}

func TestScheduleCanHaveATimeZoneButNoInterval(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	add := func(spec string) error { return addPeriodic(t.Context(), f.open(), "report", spec, nil) }
	require.Error(t, add("@every 1h"))
	require.ErrorContains(t, add("0 0 30 2 *"), "no next tick")

	require.NoError(t, add("CRON_TZ=Asia/Tokyo 0 6 * * MON-FRI"))

	require.Regexp(t, `^report-.*T21:00:00Z$`, f.strings(`select id from ackafter.outbox_scheduled`)[0])
}
