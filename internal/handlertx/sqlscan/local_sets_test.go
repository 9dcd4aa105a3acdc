package sqlscan

import "testing"

func TestOnlySets(t *testing.T) {
	for sql, want := range map[string]bool{
		"set local role reader":                     true,
		"SET LOCAL app.tenant = 'a;b'; ":            true,
		"select set_config('app.tenant', $1, true)": true,
		"select pg_catalog.set_config('a.b', $1::text, TRUE), set_config($2, 'it''s', true) -- both": true,

		"":                                     false,
		"select 1":                             false,
		"select $1":                            false,
		"set role reader":                      false,
		"set local role reader; delete from t": false,

		"select set_config('a.b', c, true) from t":               false,
		"select set_config('a.b', (select c from t), true)":      false,
		"select set_config('a.b', f(), true)":                    false,
		"select set_config('a.b', current_setting('c.d'), true)": false,
		"select set_config('a.b', current_date::text, true)":     false,
		"select set_config('a.b', 'now'::date::text, true)":      false,
	} {
		if got := OnlySets(sql); got != want {
			t.Errorf("%q: got %v, want %v", sql, got, want)
		}
	}
}
