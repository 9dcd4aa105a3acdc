package sandbox

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func FuzzWithDatabaseChangesOnlyTheDatabase(f *testing.F) {
	for _, address := range []string{
		"postgres://app:secret@127.0.0.1:5432/shop?sslmode=disable",
		"postgresql://app@127.0.0.1",
		"postgres://127.0.0.1?application_name=a/b",
		"postgres://127.0.0.1:5432,127.0.0.2/shop?application_name=a",
		"postgres://[::1]:5432,[::2]:5433/shop",
		"postgres://%2Frun%2Fpostgresql/shop",
		"postgres:///shop?host=/run/postgresql",
		"postgres://app:a#b?c@127.0.0.1/shop",
		"postgres://127.0.0.1/shop?dbname=one&sslmode=disable&database=two",
		"host=127.0.0.1 dbname=shop password='a b'",
		"host=127.0.0.1 database=shop options='-c a=postgres://b/c'",
		"host=/run/postgresql",
	} {
		f.Add(address)
	}
	f.Fuzz(func(t *testing.T, address string) {
		before, err := pgx.ParseConfig(address)
		if err != nil {
			return
		}
		after, err := pgx.ParseConfig(withDatabase(address, "copy"))
		if err != nil || after.Database != "copy" {
			// DB.clone rejects the result for these rare forms: an empty last value, or an escape.
			require.Regexp(t, `=\s*$|[%\\]`, address, err)
			return
		}
		require.Equal(t, before.Host, after.Host)
		require.Equal(t, before.Port, after.Port)
		require.Equal(t, before.User, after.User)
		require.Equal(t, before.Password, after.Password)
		require.Equal(t, before.RuntimeParams, after.RuntimeParams)
	})
}

func TestOnlyAbandonedCopiesAreDropped(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	id := strings.ToLower(rand.Text())
	abandoned := "ackafter_test_60000000_" + id + "_7"
	survives := map[string]bool{
		abandoned:                          false,
		abandoned + "_kept":                true,
		newName(databaseIDLength):          true, // of a running test
		"ackafter_test_20240101_" + id[:8]: true, // like a user's backup
	}
	for name := range survives {
		_, err := server.Pool.Exec(t.Context(), "create database "+name+" template template0")
		require.NoError(t, err)
		t.Cleanup(func() {
			_, err := server.Pool.Exec(context.Background(), "drop database if exists "+name)
			require.NoError(t, err)
		})
		stayConnected(t, name)
	}

	Open(t, Config{DatabaseURL: pgtest.URL(t), Template: "template0"})

	for name, want := range survives {
		require.Equal(t, want, databaseExists(t, server, name), name)
	}
}

func TestCopyIsDroppedDespiteASession(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	var name string
	t.Run("kit", func(run *testing.T) {
		name = Open(run, Config{DatabaseURL: pgtest.URL(t), Template: "template0"}).NewRun(run).Schema
		stayConnected(t, name)
	})
	require.False(t, databaseExists(t, server, name))
}

// A drop that is canceled during its checkpoint leaves an invalid database.
func TestDropOutlastsItsContext(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := Open(t, Config{DatabaseURL: pgtest.URL(t), Template: "template0"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, db.dropDatabase(ctx, db.Schema))
	require.False(t, databaseExists(t, server, db.Schema))
}

// stayConnected keeps a session in a database until t ends.
func stayConnected(t *testing.T, database string) {
	conn, err := pgx.Connect(t.Context(), withDatabase(pgtest.URL(t), database))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
}

func databaseExists(t *testing.T, server *pgtest.DB, name string) bool {
	var exists bool
	require.NoError(t, server.Pool.QueryRow(t.Context(), "select exists (select from pg_database where datname = $1)", name).Scan(&exists))
	return exists
}

func TestMigrateMayLeaveItsToolConnected(t *testing.T) {
	t.Parallel()
	migrate := func(ctx context.Context, pool *pgxpool.Pool) error {
		conn, err := pgx.Connect(ctx, pool.Config().ConnString())
		if err != nil {
			return err
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		_, err = conn.Exec(ctx, `create schema "odd. Name"; create table "odd. Name"."a""b" as select 1 as n`)
		return err
	}
	db := Open(t, Config{DatabaseURL: pgtest.URL(t), Template: "template0", Migrate: migrate})
	require.Equal(t, [][]string{{"1"}}, db.NewRun(t).Tables().Table(`odd. Name.a"b`).Rows)
}
