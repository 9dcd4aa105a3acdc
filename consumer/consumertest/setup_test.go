package consumertest_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// databaseWith creates a database, runs sql in it, and returns its URL and a connection.
func databaseWith(t *testing.T, sql string) (string, *pgx.Conn) {
	t.Helper()
	address := exampletest.Database(t, pgtest.URL(t))
	conn, err := pgx.Connect(t.Context(), address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	_, err = conn.Exec(t.Context(), sql)
	require.NoError(t, err)
	return address, conn
}

// kills are the faults that rerun the test in a child process, which would create another database.
var kills = []string{
	"killed_after_receive", "killed_after_claim", "killed_in_handler", "killed_before_commit", "killed_before_ack", "killed_after_ack",
}

// The public schema holds both extensions and a developer's own tables, and Setup scripts often begin
// with "drop table if exists".
func TestSetupDropsNoOtherTables(t *testing.T) {
	t.Parallel()
	address, conn := databaseWith(t, "create extension hstore; create table accounts (id text primary key)")
	t.Run("run", func(t *testing.T) {
		consumertest.Run(t, consumertest.Case{
			Setup: `drop table if exists accounts; create table accounts (id text primary key, balance bigint not null);
insert into accounts values ('a', 0)`,
			Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
			Handler:     consumer.JSON(book),
			DatabaseURL: address,
			Except:      append(consumertest.AllBut("every_message_twice", "stream_replayed"), kills...),
		})
	})
	var there bool
	require.NoError(t, conn.QueryRow(t.Context(), "select to_regclass('public.accounts') is not null").Scan(&there))
	require.True(t, there, "the table that was there before")
}

// Migrations create extensions, which exist once per database and are shared by all runs.
func TestSetupCreatesAnExtension(t *testing.T) {
	t.Parallel()
	address, _ := databaseWith(t, "")
	consumertest.Run(t, consumertest.Case{
		Setup: `create extension if not exists hstore;
create table accounts (id text primary key, balance bigint not null, notes hstore); insert into accounts values ('a', 0)`,
		Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
		Handler:     consumer.JSON(book),
		DatabaseURL: address,
		Except:      append(consumertest.AllBut("every_message_twice", "stream_replayed"), kills...),
	})
}

// PostGIS, for one, cannot be moved to another schema. Here xml2 stands for it.
func TestSetupCreatesAnExtensionThatCannotBeMoved(t *testing.T) {
	t.Parallel()
	address, _ := databaseWith(t, "")
	consumertest.Run(t, consumertest.Case{
		Setup: `create extension if not exists xml2;
create table accounts (id text primary key, balance bigint not null, valid bool default xml_valid('<a/>')); insert into accounts values ('a', 0)`,
		Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
		Handler:     consumer.JSON(book),
		DatabaseURL: address,
		Except:      append(consumertest.AllBut("every_message_twice", "stream_replayed"), kills...),
	})
}

// Dropping many tables must not exhaust the server's lock table, which this test makes small.
func TestCleanupDropsManyTables(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts a server; -short leaves those out")
	}
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{
		Settings: map[string]string{"max_locks_per_transaction": "10", "max_connections": "40"},
	})
	setup := `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0);`
	for i := range 40 {
		setup += fmt.Sprintf("create table t%d (id text primary key);", i)
	}
	t.Run("run", func(t *testing.T) {
		consumertest.Run(t, consumertest.Case{
			Setup:       setup,
			Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
			Handler:     consumer.JSON(book),
			DatabaseURL: server.URL(),
			Except:      kills,
		})
	})
	conn, err := pgx.Connect(t.Context(), server.URL())
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close(t.Context())) }()
	var left int
	require.NoError(t, conn.QueryRow(t.Context(),
		"select count(*) from pg_namespace where nspname !~ '^pg_' and nspname not in ('public', 'information_schema')").Scan(&left))
	require.Zero(t, left, "schemas that stay")
}
