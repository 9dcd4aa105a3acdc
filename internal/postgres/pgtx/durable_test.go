package pgtx_test

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

func TestConfirmationNeedsNoPrivilegeWithoutAStandby(t *testing.T) {
	t.Parallel()
	ctx, pool := t.Context(), pgtest.Pool(t, pgtest.URL(t))
	defer pool.Close()
	tx, err := pool.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(ctx) }() // other sessions never see the revocation
	role := "test_" + strings.ToLower(rand.Text())
	_, err = tx.Exec(ctx, `do $$ declare f regprocedure; begin
		for f in select oid from pg_proc where proname = 'pg_logical_emit_message' loop
			execute format('revoke execute on function %s from public', f);
		end loop; end $$; create role `+role+`; set local role `+role)
	require.NoError(t, err)

	_, err = tx.Exec(ctx, pgtx.ConfirmSQL)
	require.NoError(t, err)

	withStandby := strings.NewReplacer(pgtx.WaitsSQL, "true")
	var reported bool
	require.NoError(t, tx.QueryRow(ctx, "select "+withStandby.Replace(pgtx.CannotConfirmSQL), pgx.QueryExecModeExec).Scan(&reported))
	require.True(t, reported)
	_, err = tx.Exec(ctx, withStandby.Replace(pgtx.ConfirmSQL))
	require.ErrorContains(t, err, "pg_logical_emit_message")
}
