package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/operator/status"
)

// lastNight is half a day ago, so a nightly job has no tick while the tests run.
var lastNight = time.Now().UTC().Add(-12 * time.Hour).Truncate(time.Second)

// night returns the time of a tick, which is the last one for 0.
func night(offset int) string { return lastNight.AddDate(0, 0, offset).Format(time.RFC3339) }

// startJobs starts a nightly and an hourly job after four days of downtime. The nightly one fails at the given ticks.
func (s *shell) startJobs(catchUp time.Duration, failing ...string) {
	const day = 24 * time.Hour
	t := s.t
	s.MustExec(t, `create table %s.invoices (night text);
insert into %s.periodic_jobs select 'jobs', unnest('{invoices,poll}'::text[]), now() - interval '96 hours', '1 hour'`)
	app, err := ackafter.Open(t.Context(), ackafter.Config{DatabaseURL: pgtest.URL(t), Schema: s.Schema, Keep: 30 * day, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(app.Close)
	offset := lastNight.Sub(lastNight.Truncate(day))
	app.Every(ackafter.Periodic{
		Name: "invoices", Consumer: "jobs", CatchUp: catchUp,
		Configure: func(c *consumer.Config[pgx.Tx]) { c.Unordered = len(failing) > 0 }, // a tick can then succeed between failed ones
		Next:      func(t time.Time) time.Time { return t.Add(-offset).Truncate(day).Add(day + offset) },
		Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
			at := tick.At.Format(time.RFC3339)
			if slices.Contains(failing, at) {
				return consumer.Permanent(errors.New("no exchange rate"))
			}
			_, err := tx.Exec(ctx, s.SQL("insert into %s.invoices values ($1)"), at)
			return err
		}),
	})
	app.Every(ackafter.Periodic{Name: "poll", Consumer: "jobs", Interval: time.Hour, CatchUp: time.Minute,
		Handler: consumer.JSON(func(context.Context, pgx.Tx, ackafter.Tick) error { return nil })})
	stopped := make(chan error)
	go func() { stopped <- app.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	poll.Until(t, "the jobs run", func() bool { return s.Int(t, "select count(next_tick) from %s.periodic_jobs") == 2 })
}

// invoiced waits until no tick is left in the outbox, and returns those that took effect.
func (s *shell) invoiced() (nights []string) {
	poll.Until(s.t, "the ticks are handled", func() bool {
		return s.Int(s.t, "select count(*) from (select from %s.outbox union all select from %s.outbox_scheduled) events") == 0
	})
	require.NoError(s.t, s.QueryRow(s.t.Context(), s.SQL("select array_agg(night order by night) from %s.invoices")).Scan(&nights))
	return nights
}

func TestMissedNightsRunOnce(t *testing.T) {
	s := newShell(t, pgtest.New)
	// Before the downtime, the job ran an hour earlier in the day.
	beforeMove := lastNight.AddDate(0, 0, -3).Add(-time.Hour).Format(time.RFC3339)
	s.MustExec(t, "insert into %s.processed_messages (subscriber_id, message_id) values ('jobs', $1)", "invoices-"+beforeMove)
	s.startJobs(24 * time.Hour)
	require.Equal(t, []string{night(0)}, s.invoiced())
	s.requireOutput(3, "status", "job invoices: skipped as older than CatchUp: 3 ticks from "+night(-3))
	require.Regexp(t, `invoices +jobs +12h ago +0 +in 11h +3 ticks`, s.run(0, "jobs"))

	s.requireOutput(2, "jobs run invoices", night(-3)+"  "+beforeMove+" (60m earlier)")
	s.requireOutput(2, "jobs run invoices --at "+night(-3), "nothing was changed")
	s.requireOutput(0, "jobs dismiss invoices --note moved --yes --at "+night(-3), "dismissed")
	s.requireOutput(1, "jobs run invoices --yes --at "+night(-3), "not among the skipped ticks")
	s.requireOutput(0, "jobs run invoices --yes", "queued")
	s.requireOutput(0, "jobs run invoices --yes", "Nothing was done")
	require.Equal(t, []string{night(-2), night(-1), night(0)}, s.invoiced())

	history := s.run(0, "history")
	require.Regexp(t, `on-call +dismiss .*invoices-`+night(-3)+`.*moved`, history)
	require.Regexp(t, `on-call +run .*invoices-`+night(-1), history)

	// The frequent job has skipped ticks too, but gets neither a warning nor a line of its own.
	status := s.run(0, "status")
	require.Contains(t, status, "lists skipped ticks")
	require.NotContains(t, status, "job poll")
	s.run(0, "jobs dismiss poll --note obsolete --yes")
	require.NotContains(t, s.run(0, "status"), "skipped ticks")
}

func TestMessageExplainsATickThatHasNotRun(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, skipped)
values ('jobs', 'tax-report', now() + '1 hour', '1 hour', '{2025-01-01T06:00:00Z,2025-01-02T06:00:00.5Z}')`)
	const first, second = "message show tax-report-2025-01-01T06:00:00Z", "message show tax-report-2025-01-02T06:00:00.5Z"
	s.requireOutput(1, first, "skipped this tick")
	s.requireOutput(1, second+" --subscriber jobs", "skipped this tick")
	require.NotContains(t, s.run(1, first), "dead-letter")
	require.NotContains(t, s.run(1, first+" --subscriber mail"), "tick")
	require.NotContains(t, s.run(1, "message show receipt-2025-01-01T06:00:00Z"), "tick")
	require.NotContains(t, s.run(1, "message show tax-report-2025-99-01T06:00:00Z"), "tick")
	s.requireOutput(1, "message show tax-report-2024-01-01T06:00:00Z", "skipped without being listed")

	s.run(0, "jobs dismiss tax-report --note filed --yes --at 2025-01-01T06:00:00Z")
	s.requireOutput(1, first, "dismissed this tick")
	s.requireOutput(0, first+" --subscriber jobs", "dismissed this tick")
	s.run(0, "jobs run tax-report --yes")
	s.requireOutput(0, second+" --subscriber jobs", "queued this tick")
}

func TestFailedOrDiscardedTickIsNoSuccess(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.startJobs(7*24*time.Hour, night(-3), night(-1), night(0))
	require.Equal(t, []string{night(-2)}, s.invoiced())
	s.run(0, "failures discard --note unwanted invoices-"+night(-1))

	var list struct{ Jobs []status.Job }
	require.NoError(t, json.Unmarshal([]byte(s.run(0, "jobs invoices --json")), &list))
	require.Equal(t, []status.Job{{
		Name: "invoices", Consumer: "jobs", Running: true, Skipped: []time.Time{},
		LastSuccess: lastNight.AddDate(0, 0, -2), Unfinished: &status.Count{N: 2}, Failing: true, Next: lastNight.AddDate(0, 0, 1),
	}}, list.Jobs)
	s.requireOutput(0, "jobs", "2 (failing)")
}

func TestJobCommandsNameTheRemedy(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.requireOutput(0, "jobs", "No periodic jobs.")
	s.MustExec(t, `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, skipped)
select unnest('{billing,stock}'::text[]), 'report', now() - interval '2 hours', '1 hour', '{2025-01-01T06:00:00Z}'`)
	s.requireOutput(0, "jobs", "not running")
	s.requireOutput(1, "jobs run reprot", "`ackafter jobs --schema "+s.Schema+"` lists them")
	s.requireOutput(2, "jobs run report", "add --consumer")
	s.requireOutput(2, "jobs run report --at yesterday", "must be a time")
	s.requireOutput(1, "jobs run report --consumer stock --yes", "start one first")
	s.requireOutput(2, "jobs dismiss report --consumer stock --yes", "needs --note")
	s.run(0, "jobs dismiss report --consumer stock --yes --note removed --at 2025-01-01T07:00:00+01:00 --at 2025-01-01T06:00:00Z")
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.operator_actions"))
	s.requireOutput(0, "jobs report --consumer billing", "2025-01-01T06:00:00Z  unknown")
}

func TestJobsNeedNoPrivilegeOnPauses(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, "insert into %s.periodic_jobs values ('jobs', 'report', now(), '1 hour')")
	s.PoolOfNewRole(t)
	s.env["DATABASE_URL"] = pgtest.URLWith(t, s.SQL("role=%s_role"))
	s.MustExec(t, "revoke all on %s.pauses from %s_role, public")
	s.requireOutput(0, "jobs", "report")
	s.MustExec(t, "revoke all on %s.periodic_jobs from %s_role, public")
	s.requireOutput(1, "jobs", `cannot read ["pauses" "periodic_jobs"]`)
}
