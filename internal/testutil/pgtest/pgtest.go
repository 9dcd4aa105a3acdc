// Package pgtest gives each test a separate schema on a real PostgreSQL server.
package pgtest

import (
	"context"
	"crypto/rand"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
	"github.com/ackafter/ackafter/migrations"
)

// DB is a migrated schema and a pool with an empty search_path.
type DB struct {
	*pgxpool.Pool
	Schema string
}

// URL returns the address of the shared server. See [servers.RequireShared] for when it skips the test.
func URL(t testing.TB) string {
	t.Helper()
	return servers.RequireShared(t, "DATABASE_URL")
}

// StartServer starts a private server, which is closed when the test ends.
func StartServer(t testing.TB, config servers.PostgreSQLConfig) *servers.PostgreSQL {
	t.Helper()
	server, err := servers.StartPostgreSQL(t.Context(), t.TempDir(), config)
	servers.Require(t, err)
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	return server
}

// New returns a fresh schema on the shared server, dropped when the test ends.
func New(t testing.TB) *DB {
	t.Helper()
	return On(t, URL(t))
}

// On is like New but uses the server at url.
func On(t testing.TB, url string) *DB {
	t.Helper()
	return newSchema(t, url, nil, migrations.SplitFS, migrations.SplitFeatureFS)
}

// ForMessages is like On but omits the webhook, idempotency and steps tables, except in a full
// run. Creating tables dominates the cost of a small test.
func ForMessages(t testing.TB, url string) *DB {
	t.Helper()
	without := testmain.Size([]string{"webhooks", "idempotency", "steps"}, nil)
	return newSchema(t, url, without, migrations.SplitFS, migrations.SplitFeatureFS)
}

// WithoutFeatures is like New but creates only the inbox tables of the first release.
func WithoutFeatures(t testing.TB) *DB {
	t.Helper()
	return newSchema(t, URL(t), nil, migrations.SplitFS)
}

// migrationSet returns the migration files for a schema.
type migrationSet func(schema string) (fs.FS, error)

// migrate runs all files in one round trip, avoiding the catalog queries of migrations.Apply.
func (db *DB) migrate(ctx context.Context, all []migrationSet, without []string) error {
	var sql []byte
	for _, open := range all {
		files, err := open(db.Schema)
		if err != nil {
			return err
		}
		names, _ := fs.Glob(files, "*.up.sql") // fails only for a bad pattern
		for _, name := range names {
			if slices.ContainsFunc(without, func(feature string) bool { return strings.Contains(name, feature) }) {
				continue
			}
			text, err := fs.ReadFile(files, name)
			if err != nil {
				return err
			}
			sql = append(sql, text...)
		}
	}
	_, err := db.Exec(ctx, string(sql))
	return err
}

func newSchema(t testing.TB, url string, without []string, all ...migrationSet) *DB {
	t.Helper()
	db := &DB{Pool: Pool(t, url), Schema: "test_" + strings.ToLower(rand.Text()[:12])}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := db.migrate(ctx, all, without); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		// A server that the test has stopped has nothing to clean.
		_, _ = db.Pool.Exec(ctx, "drop schema if exists "+db.Schema+" cascade")
		db.Pool.Close()
	})
	return db
}

// Pool returns a pool of at least eight connections with an empty search_path.
// The caller closes it.
func Pool(t testing.TB, url string) *pgxpool.Pool {
	t.Helper()
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	cfg.MaxConns = max(cfg.MaxConns, 8)
	cfg.ConnConfig.RuntimeParams["search_path"] = ""
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return pool
}

// Table returns name in the schema.
func (db *DB) Table(name string) string { return db.Schema + "." + name }

// MustExec runs SQL in which %s stands for the schema.
func (db *DB) MustExec(t testing.TB, sql string, args ...any) {
	t.Helper()
	if _, err := db.Pool.Exec(context.Background(), db.SQL(sql), args...); err != nil {
		t.Fatal(err)
	}
}

// Int returns the single number that a query yields, with %s for the schema.
func (db *DB) Int(t testing.TB, sql string, args ...any) (n int) {
	t.Helper()
	if err := db.Pool.QueryRow(context.Background(), db.SQL(sql), args...).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

// SQL replaces each %s by the schema.
func (db *DB) SQL(sql string) string { return strings.ReplaceAll(sql, "%s", db.Schema) }

// Processed returns how many rows processed_messages holds.
func (db *DB) Processed(t testing.TB) int {
	t.Helper()
	return db.Int(t, "select count(*) from %s.processed_messages")
}
