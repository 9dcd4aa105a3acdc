package skipscan_test

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/skipscan"
)

func TestDeletedRowsAreNotRead(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `create table %s.records (name text, id int, primary key (name, id)) with (autovacuum_enabled = off);
		insert into %s.records select name, id from generate_series(1, 30000) id, unnest('{a,b,""}'::text[]) name;
		analyze %s.records;
		delete from %s.records where id < 29000`)
	sql := db.SQL(skipscan.SQL("%s.records", "name"))

	rows, _ := db.Query(t.Context(), sql)
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	require.Equal(t, []string{"b", "a", ""}, names)

	var plans []struct {
		Plan struct {
			Hit  int `json:"Shared Hit Blocks"`
			Read int `json:"Shared Read Blocks"`
		}
	}
	require.NoError(t, db.QueryRow(t.Context(), "explain (analyze, buffers, format json) "+sql).Scan(&plans))
	require.Less(t, plans[0].Plan.Hit+plans[0].Plan.Read, 40)
}
