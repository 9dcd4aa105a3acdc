package sqltx_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/handlertx/sqltx"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func begin(t *testing.T, mode pgx.QueryExecMode) pgx.Tx {
	cfg, err := pgx.ParseConfig(pgtest.URL(t))
	require.NoError(t, err)
	cfg.DefaultQueryExecMode = mode
	conn, err := pgx.ConnectConfig(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	tx, err := conn.Begin(t.Context())
	require.NoError(t, err)
	return tx
}

// read returns the value and column type that database/sql reports for a one-column query.
func read(t *testing.T, query func(string, ...any) (*sql.Rows, error), text string, args []any) []any {
	rows, err := query(text, args...)
	require.NoError(t, err, text)
	defer rows.Close()
	types, err := rows.ColumnTypes()
	require.NoError(t, err)
	all := []any{types}
	for rows.Next() {
		var v any
		require.NoError(t, rows.Scan(&v))
		all = append(all, v)
	}
	require.NoError(t, rows.Err())
	return append(all, rows.NextResultSet())
}

func TestValuesAreThoseOfStdlib(t *testing.T) {
	t.Parallel()
	cases := map[string][]any{
		"$1::timestamptz": {time.Unix(1e9, 123456000)}, "$1::int8[]": {[]int64{1, 2}}, "$1::text": {sql.NullString{}},
		"$1::numeric": {sql.NullString{String: "0.10", Valid: true}}, "$1::bytea": {[]byte{0, 255}}, "@n::int": {pgx.NamedArgs{"n": 1}},
	}
	for _, e := range []string{"true", "1::int2", "2", "3::int8", "0.1::float4", "0.1::float8", "'infinity'::float8", "7::oid", "'7'::xid",
		"12345678901234567890.10", "1.5::numeric(10,2)", "'NaN'::numeric", "1::money", "''", "'ä'::varchar(5)", "'a'::varchar", "'a'::char(3)",
		"''::bytea", "null::bytea", "null::int", "B'10'::varbit(4)", `'{"a":  1e400}'::json`, "'null'::jsonb", "md5('')::uuid",
		"date '2020-02-29'", "date 'infinity'", "'2020-01-01 1:02:03.456'::timestamp(3)", "timestamptz '2020-01-01 0:00+05'",
		"timestamptz '-infinity'", "timestamp 'infinity'", "time '1:02'", "interval '1 day 2 s'", "interval '1' day", "array['a', null]", "row(1, 'a')",
		"inet '127.0.0.1'", "int4range(1, 5)", "'0/1'::pg_lsn", "generate_series(1, 3)", "1 where false"} {
		cases[e] = nil
	}
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeCacheDescribe, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		t.Run(mode.String(), func(t *testing.T) {
			tx := begin(t, mode)
			db := stdlib.OpenDB(*tx.Conn().Config())
			defer db.Close()
			require.NoError(t, sqltx.Run(t.Context(), tx, func(lent *sql.Tx) error {
				for e, args := range cases {
					require.Equal(t, read(t, db.Query, "select "+e, args), read(t, lent.Query, "select "+e, args), e)
				}
				return nil
			}))
		})
	}
}

func TestPreparedStatementsAndErrors(t *testing.T) {
	t.Parallel()
	err := sqltx.Run(t.Context(), begin(t, pgx.QueryExecModeCacheStatement), func(tx *sql.Tx) error {
		stmt, err := tx.Prepare("select 6 / $1::int")
		require.NoError(t, err)
		var n int
		require.NoError(t, stmt.QueryRow(2).Scan(&n))
		require.Equal(t, 3, n)
		result, err := stmt.Exec(1)
		require.NoError(t, err)
		rows, _ := result.RowsAffected()
		require.EqualValues(t, 1, rows)
		return stmt.QueryRow(0).Scan(&n)
	})
	var pgErr *pgconn.PgError
	require.ErrorAs(t, err, &pgErr)
	require.Equal(t, "22012", pgErr.Code)
}

type panicking struct{}

func (panicking) Value() (driver.Value, error) { panic("in Value") }

func TestTheTransactionComesBack(t *testing.T) {
	t.Parallel()
	tx := begin(t, pgx.QueryExecModeCacheStatement)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // must not count as a Rollback
	var kept *sql.Tx
	require.NoError(t, sqltx.Run(ctx, tx, func(lent *sql.Tx) error {
		kept = lent
		_, err := lent.Query("select generate_series(1, 10000)") // and left open
		return err
	}))
	_, err := kept.Exec("select")
	require.ErrorIs(t, err, sql.ErrTxDone)

	require.ErrorIs(t, sqltx.Run(ctx, tx, func(lent *sql.Tx) error { _ = lent.Rollback(); return nil }), sqltx.ErrControl)
	require.ErrorIs(t, sqltx.Run(ctx, tx, (*sql.Tx).Commit), sqltx.ErrControl)
	require.Panics(t, func() { _ = sqltx.Run(ctx, tx, func(*sql.Tx) error { panic("in f") }) })
	require.ErrorContains(t, sqltx.Run(ctx, tx, func(lent *sql.Tx) error {
		return lent.QueryRow("select $1::text", panicking{}).Err()
	}), "in Value")
	require.EqualValues(t, 'T', tx.Conn().PgConn().TxStatus())
	require.NoError(t, tx.Commit(t.Context()))
}
