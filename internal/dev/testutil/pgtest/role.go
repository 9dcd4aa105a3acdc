package pgtest

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// PoolOfNewRole returns a pool of a role that may use every table of the schema but owns none, so that
// row-level security applies to it. The role is dropped when the test ends.
func (db *DB) PoolOfNewRole(t testing.TB) *pgxpool.Pool {
	t.Helper()
	db.MustExec(t, `create role %s_role; grant usage on schema %s to %s_role;
grant all on all tables in schema %s to %s_role; grant all on all sequences in schema %s to %s_role`)
	t.Cleanup(func() { db.MustExec(t, "drop owned by %s_role; drop role %s_role") })
	cfg := db.Config()
	cfg.ConnConfig.RuntimeParams["role"] = db.SQL("%s_role")
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return pool
}

// Grant gives role the use of the schema, and the privileges in grants, which are by table as in pgrole.Grants.
func (db *DB) Grant(t testing.TB, role string, grants map[string]string) {
	t.Helper()
	sql := "grant usage on schema %s to " + role
	for table, privileges := range grants {
		sql += "; grant " + privileges + " on %s." + table + " to " + role
	}
	db.MustExec(t, sql)
}
