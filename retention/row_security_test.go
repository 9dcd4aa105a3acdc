package retention

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestRowSecurityDoesNotExposeTheStepsOfAFailedMessage(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	_, err := newInbox(t, db).SetAside(t.Context(), "billing", consumer.Failure{Message: &consumer.Message{ID: "failed"}, Reason: consumer.ReasonFailed})
	require.NoError(t, err)
	db.MustExec(t, `insert into %s.steps (scope, scope_id, step, state, call_key, result, revision, finished_at, expires_at)
select 'billing', id, 'charge', 'done', id, '1', 1, now(), now() - interval '1 day' from unnest('{failed,processed}'::text[]) id`)
	db.MustExec(t, "alter table %s.failed_messages enable row level security")
	c := cleaner(t, db, Config{Pool: db.PoolOfNewRole(t), Keep: month})

	_, err = c.Clean(t.Context())
	require.ErrorContains(t, err, "row-level security hides rows of failed_messages")
	require.Equal(t, 2, db.Int(t, "select count(*) from %s.steps"))

	db.MustExec(t, "create policy everything on %s.failed_messages using (true)")
	require.Equal(t, map[string]int{"steps": 1}, rows(t, c.Clean))
}
