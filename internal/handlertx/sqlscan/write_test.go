package sqlscan_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
)

var writesBySQL = map[string]bool{
	"insert into t values (1)":                                 true,
	"-- name: Pay :exec\nUPDATE t set n = 1":                   true,
	"select 1; delete from t":                                  true,
	"with w as (insert into t values (1) returning n) table w": true,
	"with w as materialized (delete from t) select":            true,
	"with r as (select 1) merge into t using r on true":        true,
	"truncate t":   true,
	"call book(1)": true,

	"":                           false,
	"select * from t for update": false,
	"with r as (select from t for no key update) table r": false,
	"select count(*) from (table t) s for update of s":    false,
	`select '; delete', "insert", $$) update$$ -- ; call`: false,
	"select max(update), call from t":                     false,
	"update_order":                                        false,
}

func TestWrites(t *testing.T) {
	t.Parallel()
	for sql, want := range writesBySQL {
		require.Equal(t, want, sqlscan.Writes(sql), sql)
	}
}

func FuzzWrites(f *testing.F) {
	for sql := range writesBySQL {
		f.Add(sql)
	}
	f.Fuzz(func(t *testing.T, sql string) {
		require.Equal(t, sqlscan.Writes(sql), sqlscan.Writes("select 1; "+sql), "a read hides or adds no write")
	})
}
