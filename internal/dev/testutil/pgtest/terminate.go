package pgtest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Terminate terminates the sessions that match a condition on pg_stat_activity and waits for
// them to exit. It polls because pg_terminate_backend cannot wait before PostgreSQL 14.
func (db *DB) Terminate(t testing.TB, condition string, args ...any) {
	t.Helper()
	var pids []int32
	require.NoError(t, db.Pool.QueryRow(t.Context(), "select array_agg(pid) from pg_stat_activity where "+condition, args...).Scan(&pids))
	require.Eventually(t, func() bool {
		left, err := db.Pool.Exec(t.Context(), "select pg_terminate_backend(pid) from pg_stat_activity where pid = any($1)", pids)
		return err == nil && left.RowsAffected() == 0
	}, 30*time.Second, 5*time.Millisecond, "the sessions do not end")
}
