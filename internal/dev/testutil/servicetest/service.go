// Package servicetest provides an existing service, on which tests run the recipes of the manual.
//
// A recipe that works in an empty database can still damage a real one. This service has a database of its own,
// a role that is no superuser, its own migrations and rows, another schema than the default, two tenants with equal
// order numbers, and unfinished work. Call [New], run the recipe, and then call [Service.RequireIntact].
package servicetest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"log/slog"
	"net/url"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/migrations"
)

// Schema is the Config.Schema of a service from [New] or [NewShard].
const Schema = "messaging"

// The tenants. One name begins with the other, to expose a careless match.
const (
	Acme   = "acme"
	AcmeEU = "acme-eu"
)

// Tenants returns both tenants.
func Tenants() []string { return []string{Acme, AcmeEU} }

// Migration is one of the service's own migrations.
type Migration struct {
	Version int64
	Up      func(context.Context, *sql.Tx) error
}

// Migrations returns the service's own migrations, which have already run. Running them again does not fail, but
// multiplies the amounts.
func Migrations() []Migration {
	return []Migration{{20240105090000, createTables}, {20240301090000, convertToCents}}
}

func createTables(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, `create table if not exists orders (tenant text, number int, amount bigint, primary key (tenant, number));
		create table if not exists effects (tenant text, name text, sequence serial)`)
	return err
}

func convertToCents(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, `update orders set amount = amount * 100`)
	return err
}

// Service is a service's database, which is dropped when the test ends. Its methods fail that test.
type Service struct {
	// URL and Pool connect as the role that owns the database.
	URL  string
	Pool *pgxpool.Pool
	// Schema holds the library's tables. The service's own tables, orders and effects, are in public.
	Schema string

	t *testing.T
}

// New returns a service that has the library's tables, and the work of [Service.LeaveWork].
func New(t *testing.T) *Service {
	t.Helper()
	s := WithoutLibrary(t, Schema)
	s.Migrate()
	s.LeaveWork()
	return s
}

// NewShard returns a further database of the service, with all tables and no tenant.
func NewShard(t *testing.T) *Service {
	t.Helper()
	s := newService(t, Schema, nil)
	s.Migrate()
	return s
}

// NewEmpty returns a further database without any table, into which a service can be copied.
func NewEmpty(t *testing.T) *Service {
	t.Helper()
	return connect(t, Schema)
}

// WithoutLibrary returns a service that has only its own tables and rows, and will keep the library's in schema.
func WithoutLibrary(t *testing.T, schema string) *Service {
	t.Helper()
	return newService(t, schema, Tenants())
}

func newService(t *testing.T, schema string, tenants []string) *Service {
	t.Helper()
	s := connect(t, schema)
	s.runOwnMigration(createTables)
	s.Exec(`insert into orders select unnest($1::text[]), 1001, 25`, tenants)
	s.runOwnMigration(convertToCents)
	return s
}

func connect(t *testing.T, schema string) *Service {
	t.Helper()
	address := newDatabase(t)
	pool, err := pgxpool.New(t.Context(), address)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	return &Service{URL: address, Pool: pool, Schema: schema, t: t}
}

// newDatabase creates a role and a database that it owns, and returns their URL.
func newDatabase(t *testing.T) string {
	t.Helper()
	server := pgtest.Pool(t, pgtest.URL(t))
	t.Cleanup(server.Close)
	name := "test_" + strings.ToLower(rand.Text())
	password := rand.Text()
	create := func(statement, undo string) {
		_, err := server.Exec(t.Context(), statement)
		require.NoError(t, err)
		t.Cleanup(func() {
			_, err := server.Exec(context.Background(), undo)
			assert.NoError(t, err)
		})
	}
	create("create role "+name+" login password '"+password+"'", "drop role "+name)
	create("create database "+name+" owner "+name, "drop database "+name+" with (force)")

	address, err := url.Parse(pgtest.URL(t))
	require.NoError(t, err)
	address.User = url.UserPassword(name, password)
	address.Path = name
	return address.String()
}

func (s *Service) runOwnMigration(up func(context.Context, *sql.Tx) error) {
	db := stdlib.OpenDBFromPool(s.Pool)
	defer func() { _ = db.Close() }()
	tx, err := db.BeginTx(s.t.Context(), nil)
	require.NoError(s.t, err)
	require.NoError(s.t, up(s.t.Context(), tx))
	require.NoError(s.t, tx.Commit())
}

// Migrate does what `ackafter migrate` does.
func (s *Service) Migrate() {
	s.t.Helper()
	require.NoError(s.t, migrations.Apply(s.t.Context(), s.Pool, migrations.Config{Schema: s.Schema, Strict: true}))
}

// Config returns the settings of the service's app. It skips the migrations, so that it cannot repair a recipe's damage.
func (s *Service) Config() ackafter.Config {
	return ackafter.Config{
		DatabaseURL:        s.URL,
		Schema:             s.Schema,
		Keep:               30 * 24 * time.Hour,
		SkipMigrations:     true,
		SkipSignalHandling: true,
		Logger:             slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
	}
}

// Exec runs SQL in which {schema} stands for the library's schema.
func (s *Service) Exec(statement string, args ...any) {
	s.t.Helper()
	_, err := s.Pool.Exec(s.t.Context(), s.inSchema(statement), args...)
	require.NoError(s.t, err)
}

// Strings returns the only column of a query in which {schema} stands for the library's schema.
func (s *Service) Strings(query string, args ...any) []string {
	s.t.Helper()
	rows, _ := s.Pool.Query(s.t.Context(), s.inSchema(query), args...)
	values, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(s.t, err)
	return values
}

func (s *Service) inSchema(statement string) string {
	return strings.ReplaceAll(statement, "{schema}", pgx.Identifier{s.Schema}.Sanitize())
}

// Tables returns the names of the library's tables.
func (s *Service) Tables() []string {
	s.t.Helper()
	return s.Strings(`select tablename::text from pg_tables where schemaname = $1 order by 1`, s.Schema)
}

// Shell returns a command for a script that calls psql. Its environment has the service's DATABASE_URL and schema.
func (s *Service) Shell(script string) *exec.Cmd {
	s.t.Helper()
	servers.RequireProgram(s.t, "psql")
	cmd := exec.CommandContext(s.t.Context(), "/bin/sh", "-c", script)
	cmd.Env = append(cmd.Environ(), "DATABASE_URL="+s.URL, "schema="+s.Schema, "PSQLRC=/dev/null")
	return cmd
}
