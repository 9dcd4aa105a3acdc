package sandbox

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestSlowMigrateIsNotBlamedOnSetup(t *testing.T) {
	t.Parallel()
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	migrate := func(context.Context, *pgxpool.Pool) error {
		expire()
		return nil // like a tool that takes no context
	}
	db := &DB{Config: Config{DatabaseURL: pgtest.URL(t), Migrate: migrate}}
	require.ErrorContains(t, db.OpenRun(t, "unused").createTables(ctx), "Case.Migrate did not finish within 30s; raise Case.Timeout")
}

func TestAfterConnectIsNotTraced(t *testing.T) {
	t.Parallel()
	prepare := func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, "set app.prepared = yes")
		return err
	}
	db := &DB{Config: Config{DatabaseURL: pgtest.URL(t), AfterConnect: prepare}.withDefaults()}
	r := db.OpenRun(t, "unused")
	r.StartTimeout()
	var traced []string
	tr := &Tracer{Run: r, Sent: func(_ context.Context, _ *pgx.Conn, sql string) { traced = append(traced, sql) }}

	_, err := tr.Connect(func(cc *pgx.ConnConfig) { cc.Tracer = tr }).Exec(t.Context(), "show app.prepared")

	require.NoError(t, err)
	require.Equal(t, []string{"show app.prepared"}, traced)
}

func TestTablesSeesRowsUnderForcedRowSecurity(t *testing.T) {
	t.Parallel()
	const hiddenRow = "create table notes as select 1 as n; alter table notes enable row level security, force row level security"
	address := databaseOfOrdinaryRole(t)
	conn, err := pgx.Connect(t.Context(), address)
	require.NoError(t, err)
	defer conn.Close(t.Context())
	_, err = conn.Exec(t.Context(), hiddenRow)
	require.NoError(t, err)
	_, err = conn.Exec(t.Context(), "begin; lock table notes") // blocks any attempt to alter the user's own table
	require.NoError(t, err)

	r := Open(t, Config{DatabaseURL: address, Setup: hiddenRow}).NewRun(t)

	require.Equal(t, [][]string{{"1"}}, r.Tables().Table("notes").Rows)
	require.Zero(t, r.Count("select count(*) from "+r.Schema+".notes"), "row-level security must still apply to the handler")
	require.Zero(t, r.Count("select count(relacl) from pg_class where oid = 'public.notes'::regclass"), "grants on the user's own table")
}

// databaseOfOrdinaryRole returns the address of a new database, with the role of an owner that is not a superuser.
func databaseOfOrdinaryRole(t *testing.T) string {
	server := pgtest.New(t)
	server.MustExec(t, "create role %s_owner")
	t.Cleanup(func() { server.MustExec(t, "drop role %s_owner") })
	cfg, err := pgx.ParseConfig(exampletest.Database(t, pgtest.URL(t)))
	require.NoError(t, err)
	server.MustExec(t, "alter database "+cfg.Database+" owner to %s_owner")
	return withDatabase(pgtest.URLWith(t, server.SQL("role=%s_owner")), cfg.Database)
}
