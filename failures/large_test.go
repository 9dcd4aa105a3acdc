package failures_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const large = 100_000

// With 100,000 messages, no selective call scans the whole table. The test explains the statements
// that were really sent, with their arguments. Run it with -v to see the timings.
func TestOneHundredThousand(t *testing.T) {
	testmain.SkipUnlessFull(t)
	b := newFixture(t, failures.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // the fixture's limit is for small tables
	defer cancel()
	b.ctx = ctx
	b.MustExec(t, "alter table %s.failed_messages set (autovacuum_enabled = false)") // it would change plans halfway
	b.fill(large)
	failed := []consumer.Reason{consumer.ReasonPermanent}
	s1 := failures.Filter{Subscriber: "s1"}
	half := time.Now().Add(-150_000 * time.Second)
	middle := b.middle()
	for _, c := range []struct {
		name  string
		call  func() error
		index string // or a prefix, if several indexes are acceptable
	}{
		{"list", b.list(failures.Filter{}, ""), "failed_messages_age"},
		{"list from the middle", b.list(failures.Filter{}, middle), "failed_messages_age"},
		{"list of a subscriber", b.list(s1, ""), "failed_messages_"},
		{"list of a subscriber from the middle", b.list(s1, middle), "failed_messages_"},
		{"list of a reason", b.list(failures.Filter{Subscriber: "s1", Reasons: failed}, ""), "failed_messages_"},
		{"list of a reason from the middle", b.list(failures.Filter{Subscriber: "s1", Reasons: failed}, middle), "failed_messages_"},
		{"list of ids", b.list(failures.Filter{Subscriber: "s1", IDs: []string{"m000001", "m000021"}}, ""), "failed_messages_pkey"},
		{"get", func() error { _, err := b.Get(b.ctx, "s1", "m000001"); return err }, "failed_messages_pkey"},
		{"retry", func() error { return b.Retry(b.ctx, "s1", "m000001") }, "failed_messages_pkey"},
		{"discard", func() error { return b.Discard(b.ctx, "s1", "m000021", "obsolete") }, "failed_messages_pkey"},
		{"count of a subscriber", b.count(s1), "failed_messages_"},
		{"export of a subscriber", func() error { return b.Export(b.ctx, io.Discard, s1) }, "failed_messages_"},
		{"dry run of a reason", b.retryAll(failures.Filter{Subscriber: "s1", Reasons: failed}, true), "failed_messages_"},
		{"retry of a reason", b.retryAll(failures.Filter{Subscriber: "s1", Reasons: failed}, false), "failed_messages_"},
		{"retry of a subscriber", b.retryAll(s1, false), "failed_messages_"},
		{"retry of what failed before", b.retryAll(failures.Filter{FailedBefore: half}, false), "failed_messages_age"},
		{"a worker's take", func() error { _, err := b.work("s1", succeed); return err }, "failed_messages_"},
	} {
		b.seen.queries = nil
		began := time.Now()
		require.NoError(t, c.call(), c.name)
		took := time.Since(began)
		for _, q := range b.sent() {
			plan := b.explain(q)
			require.NotContains(t, plan, "Seq Scan", "%s:\n%s\n%s", c.name, q.SQL, plan)
			if !strings.Contains(plan, "Tid Scan") { // the update of rows that are already locked
				require.Contains(t, plan, c.index, "%s:\n%s\n%s", c.name, q.SQL, plan)
			}
			if strings.HasPrefix(c.name, "list") && c.index != "failed_messages_pkey" {
				require.NotContains(t, plan, "Sort", "%s:\n%s\n%s", c.name, q.SQL, plan)
			}
		}
		t.Logf("%-38s %v", c.name, took.Round(100*time.Microsecond))
	}
	b.logFullScans()
	// Check the lease with every message due, also in the generic plan that a prepared statement may get.
	// The tests of package inbox cover the search that precedes it.
	b.MustExec(t, "analyze %s.failed_messages")
	b.seen.queries = nil
	_, err := b.work("s1", succeed)
	require.NoError(t, err)
	sent := b.sent() // a maintenance query may come first
	lease := sent[slices.IndexFunc(sent, func(q pgx.TraceQueryStartData) bool { return strings.Contains(q.SQL, "unfinished + 1") })]
	for _, plan := range []string{b.explain(lease), b.explainGeneric(lease.SQL, "s1', 'm000041', '{}', '15 s")} {
		require.Contains(t, plan, "failed_messages_pkey")
		require.NotContains(t, plan, "failed_messages_due", "it has every message")
		require.NotContains(t, plan, "Seq Scan")
	}
}

// logFullScans logs the duration of the calls that read every message.
func (b *fixture) logFullScans() {
	b.t.Helper()
	for _, c := range []struct {
		name string
		call func() error
	}{
		{"count of everything", b.count(failures.Filter{})},
		{"list of what is for good", b.list(failures.Filter{ForGood: true}, "")},
		{"list by an error that none has", b.list(failures.Filter{ErrorContains: "yes"}, "")},
		{"list of ids of any subscriber", b.list(failures.Filter{IDs: []string{"m000001"}}, "")},
		{"dry run of everything", b.retryAll(failures.Filter{}, true)},
		{"export of everything", func() error { return b.Export(b.ctx, io.Discard, failures.Filter{}) }},
	} {
		began := time.Now()
		require.NoError(b.t, c.call(), c.name)
		b.t.Logf("%-38s %v", c.name, time.Since(began).Round(100*time.Microsecond))
	}
	b.MustExec(b.t, "update %s.failed_messages set next_attempt_at = null")
	var ticks []time.Time
	began := time.Now()
	done, err := b.RetryAll(b.ctx, failures.Filter{}, failures.RetryOptions{
		Progress: func(failures.RetryResult) { ticks = append(ticks, time.Now()) }})
	require.NoError(b.t, err)
	took := time.Since(began)
	var batches []time.Duration
	for i, at := range ticks[1:] {
		batches = append(batches, at.Sub(ticks[i]))
	}
	tenth := len(ticks) / 10
	b.t.Logf("retry of everything: %d in %v, %.0f/s; the first tenth %v, the last %v, the longest batch of 1000 %v", done.Messages,
		took.Round(time.Millisecond), float64(done.Messages)/took.Seconds(), ticks[tenth-1].Sub(began).Round(time.Millisecond),
		ticks[len(ticks)-1].Sub(ticks[len(ticks)-1-tenth]).Round(time.Millisecond), slices.Max(batches).Round(time.Millisecond))
}

// middle returns a cursor halfway through the list.
func (b *fixture) middle() (c failures.Cursor) {
	b.t.Helper()
	for range large / 2 / failures.MaxLimit {
		page, err := b.List(b.ctx, failures.Filter{}, failures.ListOptions{Limit: failures.MaxLimit, After: c})
		require.NoError(b.t, err)
		c = page.Next
	}
	return c
}

func (b *fixture) list(f failures.Filter, after failures.Cursor) func() error {
	return func() error { _, err := b.List(b.ctx, f, failures.ListOptions{After: after}); return err }
}

func (b *fixture) count(f failures.Filter) func() error {
	return func() error { _, err := b.Count(b.ctx, f); return err }
}

func (b *fixture) retryAll(f failures.Filter, dry bool) func() error {
	return func() error {
		_, err := b.RetryAll(b.ctx, f, failures.RetryOptions{DryRun: dry})
		return err
	}
}

// sent returns the recorded queries on failed_messages.
func (b *fixture) sent() (all []pgx.TraceQueryStartData) {
	b.seen.mu.Lock()
	defer b.seen.mu.Unlock()
	for _, q := range b.seen.queries {
		if strings.Contains(q.SQL, "failed_messages") {
			all = append(all, q)
		}
	}
	require.NotEmpty(b.t, all)
	return all
}

func (b *fixture) explain(q pgx.TraceQueryStartData) string {
	b.t.Helper()
	args := q.Args
	if len(args) > 0 && args[0] != pgx.QueryExecModeExec {
		args = append([]any{pgx.QueryExecModeExec}, args...)
	}
	rows, err := b.Query(b.ctx, "explain "+q.SQL, args...)
	require.NoError(b.t, err)
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(b.t, err)
	return strings.Join(lines, "\n")
}

// explainGeneric returns the plan that ignores the statement's argument.
func (b *fixture) explainGeneric(sql, arg string) (plan string) {
	b.t.Helper()
	err := pgx.BeginFunc(b.ctx, b.Pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(b.ctx, "set local plan_cache_mode = force_generic_plan; prepare p as "+sql); err != nil {
			return err
		}
		rows, err := tx.Query(b.ctx, fmt.Sprintf("explain execute p('%s')", arg), pgx.QueryExecModeSimpleProtocol)
		if err != nil {
			return err
		}
		lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
		plan = strings.Join(lines, "\n")
		if err != nil {
			return err
		}
		_, err = tx.Exec(context.WithoutCancel(b.ctx), "deallocate p")
		return err
	})
	require.NoError(b.t, err)
	return plan
}
