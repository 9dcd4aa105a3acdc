package store

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// With statistics that show an empty table, every index that covers a statement costs about the same.
func TestCountSkipsOtherRowsWithOutdatedStatistics(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	in, err := New(db.Pool, Config{Schema: db.Schema})
	require.NoError(t, err)
	conn, err := db.Pool.Acquire(ctx)
	require.NoError(t, err)
	defer conn.Release()
	exec := func(sql string) {
		_, err := conn.Exec(ctx, in.expand(sql))
		require.NoError(t, err)
	}
	const store = `insert into {failed} (subscriber_id, message_id, reason, error, attempts, next_attempt_at,
	message_type, topic, body, header_keys, header_values, position)
select subscriber_id, message_id, 'failed', '', 1, case when message_id = '1' then now() end, '', '', 'x', '{}', '{}', '' from {processed}`

	exec("alter table {failed} set (autovacuum_enabled = off)")
	exec("insert into {processed} (subscriber_id, message_id) select 'billing', i from generate_series(1, 500) i")
	exec(store)
	exec("delete from {failed}")
	exec("analyze {failed}")
	exec(store)

	exec(beginShortSQL)
	defer exec("rollback")
	rows, _ := conn.Query(ctx, "explain (analyze) "+in.expand(countSQL), pgx.QueryExecModeExec, "billing")
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	plan := strings.Join(lines, "\n")
	assert.Contains(t, plan, "failed_messages_due")
	assert.Contains(t, plan, "failed_messages_reason")
	assert.NotContains(t, plan, "Rows Removed")
}
