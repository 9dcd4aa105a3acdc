// Package pgtest gives each test a separate schema on a real PostgreSQL server.
//
// Creating and dropping the tables would dominate the cost of most tests. After a test, a schema on
// the shared server is therefore emptied and kept as a spare for any process with the same
// migrations. A test cannot tell a spare from a new schema:
//
//   - The tables and functions that a test added are dropped. After any other change to the
//     catalog, including planner statistics, the whole schema is dropped.
//   - Used tables are truncated, and sequences and statistics counters are reset.
//   - Each test gets a new schema name, so the statements of an abandoned goroutine or process fail.
//
// A database holds at most 32 spares, named test_spare_*. make test drops them when it ends.
package pgtest

import (
	"context"
	"crypto/rand"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/migrations"
)

// timeout bounds the preparation of a schema, and its release.
const timeout = 30 * time.Second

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

// URLWith returns [URL] with further query parameters, such as "lock_timeout=7s".
func URLWith(t testing.TB, query string) string {
	t.Helper()
	url := URL(t)
	if strings.Contains(url, "?") {
		return url + "&" + query
	}
	return url + "?" + query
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

// New returns an empty schema on the shared server, which exists until the test ends.
func New(t testing.TB) *DB {
	t.Helper()
	return On(t, URL(t))
}

// On is like New but uses the server at url.
func On(t testing.TB, url string) *DB {
	t.Helper()
	return newSchema(t, url, migrations.SplitFS, migrations.SplitFeatureFS)
}

// WithoutFeatures is like New but creates only the inbox tables.
func WithoutFeatures(t testing.TB) *DB {
	t.Helper()
	return newSchema(t, URL(t), migrations.SplitFS)
}

// migrationSet returns the migration files for a schema.
type migrationSet func(schema string) (fs.FS, error)

// migrationSQL joins the files, so that they run in one round trip and without the catalog queries
// of migrations.Apply.
func migrationSQL(t testing.TB, schema string, all []migrationSet) string {
	t.Helper()
	var sql []byte
	for _, open := range all {
		files, err := open(schema)
		require.NoError(t, err)
		names, _ := fs.Glob(files, "*.up.sql") // fails only for a bad pattern
		for _, name := range names {
			text, err := fs.ReadFile(files, name)
			require.NoError(t, err)
			sql = append(sql, text...)
		}
	}
	return string(sql)
}

func newSchema(t testing.TB, url string, all ...migrationSet) *DB {
	t.Helper()
	pool := Pool(t, url)
	db := &DB{Pool: pool, Schema: newName()}
	t.Cleanup(func() { db.Pool.Close() }) // a test may have replaced the pool
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := pool.Acquire(ctx)
	require.NoError(t, err)
	defer conn.Release()

	// Other servers and databases end with their test, so a spare would be of no use there. Only a
	// superuser can read pg_statistic and reset the statistics counters.
	shared, _ := checkout.Lookup("DATABASE_URL")
	reusable := url == shared && conn.Conn().PgConn().ParameterStatus("is_superuser") == "on"
	s := &schema{name: db.Schema, kind: kindOf(migrationSQL(t, migrations.DefaultSchema, all))}
	t.Cleanup(func() { s.release(pool.Config().ConnConfig) })
	if reusable && s.takeSpare(ctx, conn.Conn()) {
		return db
	}
	_, err = conn.Exec(ctx, migrationSQL(t, s.name, all))
	require.NoError(t, err)
	if reusable {
		s.baseline, err = readBaseline(ctx, conn.Conn(), s.name)
		require.NoError(t, err)
	}
	return db
}

func newName() string { return "test_" + randomSuffix() }

func randomSuffix() string { return strings.ToLower(rand.Text()[:12]) }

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
