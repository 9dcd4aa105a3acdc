package migrations

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// Guarantee: D11.
func TestApplyRefusesToHideTheTablesOfARole(t *testing.T) {
	t.Parallel()
	for change, refused := range map[string]bool{
		"select": true,
		"alter role NAME set search_path = NAME, public":    true,
		`alter role NAME set search_path = "$user", public`: true,
		"alter role NAME set search_path = public":          false,
		`alter role NAME set search_path = public, "$user"`: false,
		"alter table public.NAME owner to current_user":     false,
		"create schema NAME":                                false, // refusing would not undo that
	} {
		t.Run(change, func(t *testing.T) {
			t.Parallel()
			pool, schema := withNamesake(t)
			run(t, pool, strings.ReplaceAll(change, "NAME", schema))

			err := Apply(testContext(t), pool, Config{Schema: schema})

			if !refused {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, "set search_path = public")
			require.Error(t, pool.QueryRow(testContext(t), "select from pg_namespace where nspname = $1", schema).Scan(), "the schema exists")
		})
	}
}

func TestRemedyKeepsTheOtherSchemasOfARole(t *testing.T) {
	t.Parallel()
	pool, schema := withNamesake(t)
	run(t, pool, "alter role "+schema+` set search_path = "$user", public, "Shared Types"`)

	err := Apply(testContext(t), pool, Config{Schema: schema})

	remedy := "alter role " + quote(schema) + ` set search_path = public, "Shared Types"`
	require.ErrorContains(t, err, remedy)
	run(t, pool, remedy)
	require.NoError(t, Apply(testContext(t), pool, Config{Schema: schema}))
}

func TestRoleThatSetsItsSearchPathInItsURLMayNameTheSchema(t *testing.T) {
	t.Parallel()
	pool, schema := withNamesake(t)
	cfg := pool.Config()
	run(t, pool, "grant create on database "+quote(cfg.ConnConfig.Database)+" to "+schema)
	apply := func(path string) error {
		cfg := cfg.Copy()
		cfg.ConnConfig.RuntimeParams["role"] = schema
		cfg.ConnConfig.RuntimeParams["search_path"] = path
		asRole, err := pgxpool.NewWithConfig(testContext(t), cfg)
		require.NoError(t, err)
		defer asRole.Close()
		return Apply(testContext(t), asRole, Config{Schema: schema})
	}
	require.ErrorContains(t, apply(`"$user", public`), "set search_path = public")
	require.NoError(t, apply("public"))
}

// withNamesake returns the name of a missing schema, and of a role that owns a table in public.
func withNamesake(t *testing.T) (*pgxpool.Pool, string) {
	pool, name := connect(t), newSchema(t, "role_")
	run(t, pool, strings.ReplaceAll("create role NAME; create table public.NAME (); alter table public.NAME owner to NAME", "NAME", name))
	t.Cleanup(func() {
		run(t, pool, "drop owned by "+name+" cascade; drop table if exists public."+name+"; drop role "+name)
	})
	return pool, name
}
