package sqlscan

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

var sessionChanges = map[string]string{
	"set search_path to acme, public":                                "set search_path to acme, public",
	"/* a */ SET SESSION Role \"a;b\"":                               `set SESSION Role "a;b"`,
	"set local role a; -- b\nset statement_timeout = '5s'":           "set statement_timeout = …",
	"set app.key = $$secret$$":                                       "set app.key = …",
	`select E'a\'', $a$'$a$; set app.key = E'secret'`:                "set app.key = …",
	"select set_config('App.Key', concat('a,', f(1, 2)), FALSE)":     "set_config('App.Key', …, false)",
	"select pg_catalog.set_config($1, 'secret', $2)":                 "set_config('search_path', …, false)",
	"select set_config('a.b', '', true), set_config('c.d', '', 'f')": "set_config('c.d', …, false)",
	"do $$ begin set role a; end $$":                                 "set role a",
	"do $a$ begin perform set_config('a.b', '', false); end $a$":     "set_config('a.b', …, false)",
	"do language plpgsql $$ begin set role a; end $$":                "set role a",
	"do $$ begin if f() then set role a; end if; end $$":             "set role a",

	"select 1; select case when won then set end from t": "",
	"set local search_path to acme":                      "",
	"set transaction isolation level serializable":       "",
	"set constraints all deferred":                       "",
	"select set_config('a.b', f(1, false), true)":        "",
	"select set_config('a.b', '', $3), false":            "",
	"select 1; update accounts\nset balance = 0":         "",
	"insert into notes values ('it''s; set a = 1')":      "",
	`insert into notes values (E'it''s \'; set a = 1')`:  "",
	"insert into notes values ($a$ $$; set a $a$)":       "",
	"create procedure p() as $$ select; set a = 1 $$":    "",
	"select 1 -- ; set a = 1":                            "",
	"select set_config, 1, false from t":                 "",
	"set":                                                "",
}

func TestSessionChange(t *testing.T) {
	t.Parallel()
	for sql, want := range sessionChanges {
		var args []any
		if strings.Contains(sql, "$2") || strings.Contains(sql, "$3") {
			args = []any{"search_path", false, true}
		}
		require.Equal(t, want, SessionChange(sql, args), sql)
	}
	require.Empty(t, SessionChange("set-balance", []any{1}), "the name of a prepared statement")

	const withParameters = "select set_config($1, $2, $3)"
	require.Empty(t, SessionChange(withParameters, []any{pgx.QueryExecModeExec, "app.audit", "off", true}))
	require.NotEmpty(t, SessionChange(withParameters, []any{pgx.QueryExecModeExec, "app.audit", "on", false}))
}

func FuzzSessionChange(f *testing.F) {
	for sql := range sessionChanges {
		f.Add(sql)
	}
	f.Fuzz(func(t *testing.T, text string) {
		plain := "'" + strings.ReplaceAll(text, "'", "''") + "'"
		escaped := "E'" + strings.NewReplacer(`\`, `\\`, "'", `\'`).Replace(text) + "'"
		for _, value := range []string{plain, escaped} {
			require.Empty(t, SessionChange("select "+value, nil), "a value counts as a statement")
			require.NotEmpty(t, SessionChange("select "+value+"; set a = 1", nil), "a value hides a statement")
		}
		SessionChange(text, []any{"a", false})
	})
}
