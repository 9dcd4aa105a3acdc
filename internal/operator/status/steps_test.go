package status_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator/status"
)

func TestARetryDoesNotHideAnOldUncertainStep(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.steps (scope, scope_id, step, state, call_key, revision, started_at, busy_until)
select 'billing', id, 'charge', 'started', id, 1, now() - age, now() + interval '90 seconds'
from (values ('first call', interval '0'), ('repeated call', interval '20 minutes')) given (id, age)`)
	s, err := status.Read(t.Context(), db.Pool, db.Schema)
	require.NoError(t, err)
	require.EqualValues(t, 1, s.OpenSteps.N)
	require.True(t, slices.ContainsFunc(s.Findings, func(f status.Finding) bool { return f.Code == status.OpenSteps }))
}
