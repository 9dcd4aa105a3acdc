//go:build unix

package migrations

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// Ten workers share two server connections, so any session state would leak or be lost.
func TestTenAtOnceThroughPgBouncer(t *testing.T) {
	t.Parallel()
	schema := newSchema(t, "bouncer_")
	bouncer, err := servers.StartPgBouncer(testContext(t), t.TempDir(), databaseURL(t), servers.PgBouncerConfig{PoolSize: 2})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
	through, err := pgx.ParseConfig(bouncer.URL())
	require.NoError(t, err)

	applyTenAtOnce(t, schema, func(cfg *pgxpool.Config) {
		cfg.ConnConfig = through.Copy() // pgx's default mode, which prepares statements
	})
}

func TestIndexBuildThroughPgBouncerLeavesNoSessionState(t *testing.T) {
	t.Parallel()
	ctx, u := testContext(t), newUpgrade(t)
	database := u.pool.Config().ConnConfig.Database
	run(t, u.pool, "alter database "+database+" set statement_timeout = '1s'")
	direct, err := url.Parse(databaseURL(t))
	require.NoError(t, err)
	direct.Path = database
	bouncer, err := servers.StartPgBouncer(ctx, t.TempDir(), direct.String(), servers.PgBouncerConfig{PoolSize: 1})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
	address, err := pgx.ParseConfig(bouncer.URL())
	require.NoError(t, err)
	through := func(cfg *pgxpool.Config) { cfg.ConnConfig = address.Copy() }
	pool := connect(t, through)
	requireClean := func() {
		var timeout string
		var locks int
		require.NoError(t, pool.QueryRow(ctx, `select current_setting('statement_timeout'),
			(select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid())`, pgx.QueryExecModeExec).Scan(&timeout, &locks))
		require.Equal(t, "1s", timeout)
		require.Zero(t, locks)
	}

	release := u.holdSnapshot(t, "select 1")
	done := inBackground(t, func() error { return Apply(ctx, pool, u.cfg) })
	run(t, u.pool, fmt.Sprintf("select pg_cancel_backend(%d)", u.awaitBuilder(t, 1200*time.Millisecond)))
	require.ErrorContains(t, <-done, "user request")
	requireClean()

	release()
	applyTenAtOnce(t, u.cfg.Schema, through)
	requireClean()
	u.requireComplete(t)
}
