package migrationtools

import (
	"database/sql"
	"errors"
	"io/fs"
	"testing"

	"github.com/golang-migrate/migrate/v4"
	postgres "github.com/golang-migrate/migrate/v4/database/pgx/v5"
	"github.com/golang-migrate/migrate/v4/source/iofs"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servicetest"
)

// newMigrate returns a migrator that closes db with itself.
func newMigrate(db *sql.DB, files fs.FS, table string) (*migrate.Migrate, error) {
	source, err := iofs.New(files, ".")
	if err != nil {
		return nil, err
	}
	target, err := postgres.WithInstance(db, &postgres.Config{MigrationsTable: table})
	if err != nil {
		return nil, err
	}
	return migrate.NewWithInstance("iofs", source, "pgx5", target)
}

func golangMigrateUp(db *sql.DB, files fs.FS, table string) error {
	m, err := newMigrate(db, files, table)
	if err != nil {
		return err
	}
	if err := m.Up(); err != nil && !errors.Is(err, migrate.ErrNoChange) {
		return err
	}
	return nil
}

func golangMigrateDown(db *sql.DB, files fs.FS, table string) error {
	m, err := newMigrate(db, files, table)
	if err != nil {
		return err
	}
	return m.Down()
}

// force records that the files of a series have run, up to the given number.
func force(t *testing.T, s *servicetest.Service, of series, number int) {
	t.Helper()
	files, err := of.files(s.Schema)
	require.NoError(t, err)
	require.NoError(t, withSQL(toolConnection(t, s), func(db *sql.DB) error {
		m, err := newMigrate(db, files, of.table)
		if err != nil {
			return err
		}
		return m.Force(number)
	}))
}

func TestGolangMigrateTakesOverFromApply(t *testing.T) {
	t.Parallel()
	s := servicetest.New(t)
	ctx, database := testContext(t), toolConnection(t, s)
	tool := tools()["golang-migrate"]
	for _, series := range tool.series {
		files, err := series.files(s.Schema)
		require.NoError(t, err)
		ups, err := fs.Glob(files, "*.up.sql")
		require.NoError(t, err)
		force(t, s, series, len(ups))
	}

	require.NoError(t, tool.up(ctx, database, s.Schema))

	s.RequireIntact(servicetest.Tenants()...)
	require.NoError(t, tool.down(ctx, database, s.Schema))
	require.Empty(t, s.Tables())
}
