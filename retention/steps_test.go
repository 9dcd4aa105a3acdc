package retention

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Without its row, an operator's retry would make the call again.
func TestStepsStayWhileTheirMessageCanBeRetried(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	fill(t, db, "m", 3, 4*month)
	db.MustExec(t, `insert into %s.steps (scope, scope_id, step, state, call_key, revision, expires_at)
select 'any name', message_id, 'charge', 'done', '', 1, now() - interval '1 day' from %s.processed_messages`)
	db.MustExec(t, `update %s.processed_messages set subscriber_id = 'another' where message_id = 'm3'`)
	db.MustExec(t, setAside, "m1")
	db.MustExec(t, setAside, "m2")
	db.MustExec(t, strings.Replace(setAside, "'s'", "'another'", 1), "m3")
	store, err := failures.New(db.Pool, failures.Config{Schema: db.Schema})
	require.NoError(t, err)
	require.NoError(t, store.Discard(t.Context(), "s", "m2", "by mistake"))

	c := cleaner(t, db, Config{Keep: month})
	require.Zero(t, rows(t, c.Clean)["steps"])
	db.MustExec(t, `delete from %s.failed_messages where message_id = 'm1'; delete from %s.discarded_messages`)
	require.Equal(t, 2, rows(t, c.Clean)["steps"])
}
