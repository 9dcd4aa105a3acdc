package sqllibraries

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strconv"
	"testing"

	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestSqlxKeepsNamedQueriesAndRebind(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	db := sqlx.NewDb(nil, "postgres")
	b.handle(t, func(ctx context.Context, tx *sql.Tx, p payment) error {
		x := &sqlx.Tx{Tx: tx, Mapper: db.Mapper}
		if _, err := x.NamedExecContext(ctx, "update accounts set balance = balance + :cents where id = :account", p); err != nil {
			return err
		}
		query, args, err := sqlx.In("update accounts set balance = 10 * balance where id in (?)", []int64{p.Account, 404})
		if err != nil {
			return err
		}
		_, err = x.ExecContext(ctx, x.Rebind(query), args...)
		return err
	}, 1, payments(2))
	require.Equal(t, 30, b.Int(t, "select sum(balance) from %s.accounts"))
}

// bareStatus is an enum before the change that docs/database-sql.md asks for.
type bareStatus int

func (bareStatus) String() string { return "paid" }

type status int

func (status) String() string { return "paid" }

func (s status) Value() (driver.Value, error) { return strconv.Itoa(int(s)), nil }

func TestParametersOfLibPQAndPgx(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	old, err := sql.Open("postgres", pgtest.URL(t))
	require.NoError(t, err)
	defer old.Close()
	for _, c := range []struct {
		query     string
		arg       any
		libPQ     string
		inHandler string // empty if pgx rejects the argument
	}{
		{"select $1::text", bareStatus(2), "2", "paid"},
		{"select $1::int", bareStatus(2), "2", "2"},
		{"select $1::text", status(2), "2", "2"},
		{"select $1::int", status(2), "2", "2"},
		{"select $1 || ' days'", 30, "30 days", ""},
		{"select $1::int || ' days'", 30, "30 days", "30 days"},
	} {
		var got string
		require.NoError(t, old.QueryRowContext(t.Context(), c.query, c.arg).Scan(&got))
		require.Equal(t, c.libPQ, got, "%s with %T", c.query, c.arg)
		got = ""
		require.Error(t, b.process(t, func(ctx context.Context, tx *sql.Tx) error {
			_ = tx.QueryRowContext(ctx, c.query, c.arg).Scan(&got)
			return sql.ErrTxDone // so that the message stays new
		}))
		require.Equal(t, c.inHandler, got, "%s with %T", c.query, c.arg)
	}
}
