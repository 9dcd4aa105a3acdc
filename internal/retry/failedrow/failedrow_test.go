package failedrow_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// The table gets every combination of reason, marker, schedule and lease.
func TestSQLAndGoAgree(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	texts := []string{
		"",
		"no order yet",
		inboxlink.Dependency.Mark("the bank is down"),
		inboxlink.PostponedDependency.Mark("the bank is down"),
		inboxlink.Cause("waiting", inboxlink.DependencyPrefix+"order 8"),
		"not " + inboxlink.DependencyPrefix,
	}
	db.MustExec(t, `with combinations as (select (row_number() over ())::text as id, *
	from unnest($1::text[]) reason, unnest($2::text[]) error, unnest('{null,-1 day,1 day}'::interval[]) delay, generate_series(0, 1) unfinished),
records as (insert into %s.processed_messages (subscriber_id, message_id) select 'billing', id from combinations)
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, unfinished, next_attempt_at,
	message_type, topic, header_keys, header_values, position)
select 'billing', id, reason, error, 1, unfinished, now() + delay, '', '', '{}', '{}', '' from combinations`,
		append(failedrow.Reasons(), "of a later release"), texts)

	type row struct {
		failedrow.Row
		due, leased bool
	}
	is := func(state failedrow.State) func(row) bool {
		return func(r row) bool { return r.State() == state }
	}
	waitsAs := func(waits ...inboxlink.Wait) func(row) bool {
		return func(r row) bool {
			stored := inboxlink.Stored{Reason: string(r.Reason), Error: r.Error, Attempts: 1}
			return r.Scheduled && slices.Contains(waits, stored.Wait())
		}
	}
	otherStates := failedrow.Behind + " or " + failedrow.RequiresAction + " or " + failedrow.Postponed + " or " + failedrow.AwaitsDependency
	for condition, inGo := range map[string]func(row) bool{
		failedrow.Behind:            is(failedrow.StateBehind),
		failedrow.RequiresAction:    is(failedrow.StateRequiresAction),
		failedrow.Postponed:         is(failedrow.StatePostponed),
		failedrow.AwaitsDependency:  is(failedrow.StateAwaitsDependency),
		"not (" + otherStates + ")": is(failedrow.StateRetrying),

		failedrow.BeganPostponed: waitsAs(inboxlink.Postponed, inboxlink.PostponedDependency),
		failedrow.BeganInOutage:  waitsAs(inboxlink.Dependency),

		failedrow.BehindAsRange: is(failedrow.StateBehind),
		failedrow.NotBehind:     func(r row) bool { return r.State() != failedrow.StateBehind },
		failedrow.Pending:       func(r row) bool { return r.State() != failedrow.StateRequiresAction },
		failedrow.OnlyWaited:    func(r row) bool { return failedrow.HasOnlyWaited(r.Reason) },
		failedrow.NotOnlyWaited: func(r row) bool { return !failedrow.HasOnlyWaited(r.Reason) },
		failedrow.CanBeMadeDue:  func(r row) bool { return r.State() != failedrow.StateBehind && !r.due },
		failedrow.DueOrLeased:   func(r row) bool { return r.due || (r.Scheduled && r.leased) },
		failedrow.AwaitsID: func(r row) bool {
			return r.State() == failedrow.StateRequiresAction && r.Reason == consumer.ReasonUnidentified
		},
		failedrow.Runnable: func(r row) bool {
			waitsForTurn := r.State() == failedrow.StateBehind && !r.Scheduled
			return r.due || (waitsForTurn && !r.leased)
		},
	} {
		rows, err := db.Query(t.Context(), db.SQL(`select reason, error, next_attempt_at is not null, (next_attempt_at < now()) is true,
	unfinished = 1, `+condition+` from %s.failed_messages f`))
		require.NoError(t, err)
		seen := map[bool]bool{}
		for rows.Next() {
			var r row
			var inSQL bool
			require.NoError(t, rows.Scan(&r.Reason, &r.Error, &r.Scheduled, &r.due, &r.leased, &inSQL))
			assert.Equal(t, inSQL, inGo(r), "%s: %+v", condition, r)
			seen[inSQL] = true
		}
		require.NoError(t, rows.Err())
		require.Len(t, seen, 2, "%s selects some rows, but not all", condition)
	}

	// Package consumer may not import this one, so it has its own ForGood.
	store, err := failures.New(db.Pool, failures.Config{Schema: db.Schema})
	require.NoError(t, err)
	page, err := store.List(t.Context(), failures.Filter{}, failures.ListOptions{Limit: failures.MaxLimit})
	require.NoError(t, err)
	require.NotEmpty(t, page.Messages)
	for _, m := range page.Messages {
		f := consumer.Failure{Reason: m.Reason}
		if m.NextAttempt.IsZero() {
			f.RetryIn = -1
		}
		assert.Equal(t, m.ForGood(), f.ForGood(), "%+v", m)
	}
}
