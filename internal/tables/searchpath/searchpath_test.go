package searchpath

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/migrations"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

// In each case, %s is both the role and the library's schema, and %s_app stands for public.
func TestWarning(t *testing.T) {
	t.Parallel()
	const (
		defaultPath = `"$user", %s_app`
		ownTable    = "create table %s_app.accounts (); alter table %s_app.accounts owner to %s;"
	)
	db := pgtest.New(t)
	for _, c := range []struct{ name, setup, role, path, table string }{
		{"a schema named like the role", ownTable, "%s", defaultPath, "accounts"},
		{"the tool has created the tables again", ownTable + "create table %s.accounts ()", "%s", defaultPath, "accounts"},
		{"the path names the schema", "create table %s_app.accounts ()", "none", "%s, %s_app", "accounts"},
		{"the library hides a table", "create table %s_app.outbox (); grant select on %s_app.outbox to %s", "%s", defaultPath, "outbox"},

		{"the remedy", ownTable, "%s", "%s_app", ""},
		{"the schema comes last", ownTable, "%s", "%s_app, %s", ""},
		{"a new service", "", "%s", defaultPath, ""},
		{"the tables of another service", "create table %s_app.accounts (); create table %s_app.outbox ()", "%s", defaultPath, ""},
		{"the table of an extension", ownTable + "alter extension plpgsql add table %s_app.accounts", "%s", defaultPath, ""},
		{"the service keeps its tables there", ownTable + "create table %s.invoices ()", "%s", defaultPath, ""},
		{"two services share a role", "create table %s_app.versions (); create table %s.versions ()", "none", "%s, %s_app", ""},
	} {
		t.Run(c.name, func(t *testing.T) { // one after the other, because each creates the role
			ctx := t.Context()
			tx, err := db.Begin(ctx)
			require.NoError(t, err)
			defer tx.Rollback(ctx)
			_, err = tx.Exec(ctx, db.SQL("create role %s; create schema %s_app; grant usage on schema %s, %s_app to %s;"+c.setup+
				"; set local role "+c.role+"; set local search_path = "+c.path+", pg_catalog"))
			require.NoError(t, err)

			warning := Warning(ctx, tx, db.Schema)
			if c.table == "" {
				require.Empty(t, warning)
				return
			}
			require.Contains(t, warning, `such as "`+c.table+`"`)
			require.Contains(t, warning, db.SQL(`set search_path = %s_app, pg_catalog`))
		})
	}
}

func TestLibraryTablesAreThoseOfTheMigrations(t *testing.T) {
	t.Parallel()
	create := regexp.MustCompile(`create (?:unlogged )?table (?:if not exists )?ackafter\.(\w+)`)
	var tables []string
	for _, open := range []func(string) (fs.FS, error){migrations.FS, migrations.FeatureFS} {
		files, err := open(migrations.DefaultSchema)
		require.NoError(t, err)
		names, err := fs.Glob(files, "*.sql")
		require.NoError(t, err)
		for _, name := range names {
			text, err := fs.ReadFile(files, name)
			require.NoError(t, err)
			for _, match := range create.FindAllStringSubmatch(string(text), -1) {
				tables = append(tables, match[1])
			}
		}
	}
	slices.Sort(tables)
	require.Equal(t, slices.Compact(tables), strings.Fields(libraryTables))
}
