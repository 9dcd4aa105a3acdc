package migrationtools

import (
	"context"
	"database/sql"
	"io/fs"
	"os"
	"strings"
	"testing"

	"ariga.io/atlas/sql/migrate"
	"ariga.io/atlas/sql/postgres"
	"ariga.io/atlas/sql/schema"
	"ariga.io/atlas/sql/sqltool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servicetest"
)

// The tests of this file call the Go packages behind the atlas command, which is not run here.

// openDirectory does what the command does for the format in a directory's URL.
func openDirectory(format, path string) (migrate.Dir, error) {
	if format == "golang-migrate" {
		return sqltool.NewGolangMigrateDir(path)
	}
	return migrate.NewLocalDir(path)
}

func TestAtlas(t *testing.T) {
	t.Parallel()
	format := inPage(t, "../migrations/doc.go", `\?format=([\w-]+)`)
	up := func(ctx context.Context, db *sql.DB, files fs.FS, _ string) error {
		path := t.TempDir()
		if err := os.CopyFS(path, files); err != nil {
			return err
		}
		dir, err := openDirectory(format, path)
		if err != nil {
			return err
		}
		return atlasUp(ctx, db, dir)
	}
	atlas := tool{series: split(), forward: onSQL(up)}
	s := servicetest.WithoutLibrary(t, servicetest.Schema)
	ctx, database := testContext(t), toolConnection(t, s)

	require.NoError(t, atlas.up(ctx, database, s.Schema))

	requireEverything(t, s)
	s.LeaveWork()
	// This executor records no revisions, so its second run is like one after Apply.
	require.ErrorContains(t, atlas.up(ctx, database, s.Schema), "already exists")
	s.RequireIntact(servicetest.Tenants()...)
}

func TestDeclarativeAtlasLeavesAnExcludedSchema(t *testing.T) {
	t.Parallel()
	s := servicetest.WithoutLibrary(t, servicetest.Schema)
	ctx := testContext(t)
	db := stdlib.OpenDBFromPool(s.Pool)
	defer db.Close()
	atlas, err := postgres.Open(db)
	require.NoError(t, err)
	declared, err := atlas.InspectRealm(ctx, nil)
	require.NoError(t, err)
	s.Migrate()
	s.LeaveWork()

	excluded := strings.ReplaceAll(inGuide(t, "`--exclude (\\w+)`"), "ackafter", s.Schema)
	current, err := atlas.InspectRealm(ctx, &schema.InspectRealmOption{Exclude: []string{excluded}})
	require.NoError(t, err)
	changes, err := atlas.RealmDiff(current, declared)
	require.NoError(t, err)
	require.NoError(t, atlas.ApplyChanges(ctx, changes))

	s.RequireIntact(servicetest.Tenants()...)
}

func atlasUp(ctx context.Context, db *sql.DB, dir migrate.Dir) error {
	sum, err := dir.Checksum()
	if err != nil {
		return err
	}
	if err := migrate.WriteSumFile(dir, sum); err != nil {
		return err
	}
	driver, err := postgres.Open(db)
	if err != nil {
		return err
	}
	executor, err := migrate.NewExecutor(driver, dir, migrate.NopRevisionReadWriter{}, migrate.WithAllowDirty(true))
	if err != nil {
		return err
	}
	return executor.ExecuteN(ctx, 0)
}
