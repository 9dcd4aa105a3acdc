package migrations_test

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
)

// emptyDatabase returns a database of the test's own, without the library's tables.
func emptyDatabase(t *testing.T) *pgtest.DB {
	t.Helper()
	db := &pgtest.DB{Pool: pgtest.Pool(t, exampletest.Database(t, pgtest.URL(t))), Schema: "shop"}
	t.Cleanup(db.Close)
	return db
}

// eachFile calls f with the up part of every migration, in order.
func eachFile(t *testing.T, schema string, f func(name, sql string)) {
	t.Helper()
	for _, series := range []func(string) (fs.FS, error){migrations.SplitFS, migrations.SplitFeatureFS} {
		files, err := series(schema)
		require.NoError(t, err)
		names, err := fs.Glob(files, "*.up.sql")
		require.NoError(t, err)
		for _, name := range names {
			sql, err := fs.ReadFile(files, name)
			require.NoError(t, err)
			f(strings.TrimSuffix(name, ".up.sql"), string(sql))
		}
	}
}

// lockedBusyTables runs sql in a transaction, and returns the existing tables whose writers it has
// blocked. Every table is busy, except those that only operators and migrations write.
func lockedBusyTables(t *testing.T, db *pgtest.DB, sql string) (locked []string) {
	t.Helper()
	ctx := t.Context()
	var busy []uint32
	require.NoError(t, db.QueryRow(ctx, `select array(select c.oid from pg_class c join pg_namespace n on n.oid = relnamespace
		where nspname = $1 and relkind = 'r' and relname not in ('discarded_messages', 'operator_actions', 'features', 'schema_version'))`,
		db.Schema).Scan(&busy))
	require.NoError(t, pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, sql); err != nil {
			return err
		}
		return tx.QueryRow(ctx, `select array(select distinct relation::regclass::text from pg_locks where pid = pg_backend_pid() and relation = any ($1)
			and mode in ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))`, busy).Scan(&locked)
	}))
	return locked
}

// Workers lock tables in any order, so a migration that locks two can deadlock. A migration tool does
// not retry it.
func TestNoMigrationLocksTwoBusyTables(t *testing.T) {
	t.Parallel()
	for name, setup := range map[string]string{"PostgreSQL": "select", "Citus": pgtest.CitusCatalog} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := emptyDatabase(t)
			db.MustExec(t, setup)
			eachFile(t, db.Schema, func(file, sql string) {
				locked := lockedBusyTables(t, db, sql)
				if name == "Citus" && file == "017_citus" { // no earlier release ran on Citus
					return
				}
				assert.LessOrEqual(t, len(locked), 1, "%s locks %v: give each table a file of its own", file, locked)
			})
			assert.Len(t, lockedBusyTables(t, db, db.SQL("create index on %s.outbox (id); alter table %s.steps add note text")), 2, "the control")
		})
	}
}
