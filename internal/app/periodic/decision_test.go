package periodic

import (
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/tables/horizon"
)

// fixture has a daily job whose last tick was half a day ago, which is older than its CatchUp.
type fixture struct {
	*pgtest.DB
	t    *testing.T
	job  Job
	last time.Time
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	last := time.Now().UTC().Add(-day / 2).Truncate(time.Second)
	f := &fixture{DB: pgtest.New(t), t: t, job: job(day, last.Sub(last.Truncate(day))), last: last}
	f.job.CatchUp = time.Hour
	f.startAfter(0)
	return f
}

// startAfter starts a scheduler after some days of downtime.
func (f *fixture) startAfter(days int) {
	f.MustExec(f.t, "update %s.periodic_jobs set written_until = now() - $1 * interval '24 hours'", days)
	cfg := Config{Pool: f.Pool, Schema: f.Schema, Consumer: "jobs", Jobs: []Job{f.job}, Logger: slog.New(slog.DiscardHandler)}
	require.NoError(f.t, NewScheduler(cfg).Start(f.t.Context()))
}

func (f *fixture) decision(action Action, ticks ...time.Time) Decision {
	return Decision{Schema: f.Schema, Consumer: "jobs", Job: f.job.Name, Action: action, Ticks: ticks}
}

func (f *fixture) apply(d Decision) (results []Result) {
	outcomes, err := d.Apply(f.t.Context(), f.Pool)
	assert.NoError(f.t, err)
	for _, o := range outcomes {
		results = append(results, o.Result)
	}
	return results
}

func (f *fixture) listed() int {
	return f.Int(f.t, "select count(*) from %s.periodic_jobs, unnest(skipped)")
}

func (f *fixture) written() int {
	return f.Int(f.t, "select count(*) from (select from %s.outbox union all select from %s.outbox_scheduled) events")
}

// Guarantee: E8.
func TestDecisionRunsOnlyListedTicksAndOnlyOnce(t *testing.T) {
	f := newFixture(t)
	f.startAfter(3)
	delivered, dismissed, future := f.last.Add(-2*day), f.last.Add(-day), f.last.Add(day)
	f.MustExec(t, "insert into %s.processed_messages (subscriber_id, message_id) values ('jobs', $1)", f.job.event("", delivered).ID)
	require.Equal(t, []Result{Dismissed}, f.apply(f.decision(Dismiss, dismissed)))

	run := f.decision(Run, delivered, dismissed, f.last, future)
	require.Equal(t, []Result{Delivered, NotListed, Queued, NotListed}, f.apply(run))
	require.Equal(t, []Result{NotListed, NotListed, NotListed, NotListed}, f.apply(run))
	require.Equal(t, 1, f.written())
	require.Equal(t, 2, f.Int(t, "select count(*) from %s.operator_actions"))
}

func TestConcurrentDecisionsAgree(t *testing.T) {
	f := newFixture(t)
	f.startAfter(1)
	blocker, err := f.Begin(t.Context())
	require.NoError(t, err)
	defer func() { _ = blocker.Rollback(t.Context()) }()
	var pid int
	require.NoError(t, blocker.QueryRow(t.Context(), f.SQL("select pg_backend_pid() from %s.periodic_jobs for update")).Scan(&pid))

	var operators sync.WaitGroup
	for _, action := range []Action{Run, Dismiss} {
		operators.Go(func() { f.apply(f.decision(action, f.last)) })
	}
	poll.Until(t, "one decision waits for the row, and the other for that decision", func() bool {
		return f.Int(t, `select count(*) from pg_locks, unnest(pg_blocking_pids(pid)) first
			where not granted and $1 = any (pg_blocking_pids(first))`, pid) > 0
	})
	require.NoError(t, blocker.Rollback(t.Context()))
	operators.Wait()
	require.Equal(t, 1, f.Int(t, "select count(*) from %s.operator_actions"))
}

func TestTickOlderThanKeepNeedsForce(t *testing.T) {
	f := newFixture(t)
	f.startAfter(2)
	f.MustExec(t, "insert into %s.retention (kind, keep, deleted_before) values ($1, '1 day', $2)", horizon.SubscriberPrefix+"jobs", f.last.Add(-day))
	run := f.decision(Run, f.last.Add(-day), f.last)
	_, err := run.Apply(t.Context(), f.Pool)
	require.ErrorContains(t, err, "--force")
	require.Zero(t, f.written())

	f.MustExec(t, "update %s.retention set deleted_before = $1", f.last.Add(-time.Microsecond))
	require.Equal(t, []Result{Queued}, f.apply(f.decision(Run, f.last)), "a tick just after the cutoff needs no force")

	run.Force = true
	require.Equal(t, []Result{Queued, NotListed}, f.apply(run))
}

func TestListOfSkippedTicksIsBounded(t *testing.T) {
	f := newFixture(t)
	const incomplete = "select count(*) from %s.periodic_jobs where skipped_more"
	for _, days := range []int{300, 2} {
		f.startAfter(days)
		require.Equal(t, maxSkipped, f.listed())
		require.Equal(t, 1, f.Int(t, incomplete))
	}
	require.Equal(t, []Result{Queued}, f.apply(f.decision(Run, f.last)), "the latest downtime displaces older ticks")

	f.MustExec(t, "update %s.periodic_jobs set skipped = '{}'")
	f.startAfter(maxSkipped)
	require.Zero(t, f.Int(t, incomplete))
}

func TestTicksSkippedByAWrongClockLeaveTheList(t *testing.T) {
	f := newFixture(t)
	f.MustExec(t, "update %s.periodic_jobs set skipped = $1", []time.Time{f.last, f.last.Add(day)})
	f.startAfter(-2)
	require.Equal(t, 1, f.listed())
}
