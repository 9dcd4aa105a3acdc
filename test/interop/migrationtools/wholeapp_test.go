package migrationtools

import (
	"context"
	"crypto/rand"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// migrateWithGoose has the block of docs/testing.md.
func migrateWithGoose(t *testing.T, app *ackafter.App) {
	db := stdlib.OpenDBFromPool(app.Pool())
	defer db.Close() // leaves the pool open
	provider, err := goose.NewProvider(goose.DialectPostgres, db, os.DirFS("migrations"))
	require.NoError(t, err)
	_, err = provider.Up(t.Context())
	require.NoError(t, err)
}

func TestGooseMigratesTheSchemaOfEachTestedApp(t *testing.T) {
	url := pgtest.URL(t)
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("migrations", 0o700))
	require.NoError(t, os.WriteFile("migrations/900_accounts.sql", []byte("-- +goose Up\ncreate table accounts (id text);\n"), 0o600))

	for range 2 { // the second must not find the version table of the first
		schema := "test_" + strings.ToLower(rand.Text())
		app, err := ackafter.Open(t.Context(), ackafter.Config{
			DatabaseURL: url, Keep: time.Hour, Schema: schema,
			ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = schema },
		})
		require.NoError(t, err)
		t.Cleanup(app.Close)
		t.Cleanup(func() { _, _ = app.Pool().Exec(context.Background(), "drop schema "+schema+" cascade") })

		migrateWithGoose(t, app)
		_, err = app.Pool().Exec(t.Context(), "select from "+schema+".accounts, "+schema+".goose_db_version")
		require.NoError(t, err)
	}
}
