package tables

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHoldsNow(t *testing.T) {
	t.Parallel()
	now := time.Date(2025, 10, 11, 12, 30, 15, 123456789, time.FixedZone("", 2*3600))
	for value, want := range map[string]bool{
		"2025-10-11 10:30:15.123456+00":        true,
		"2025-10-11 10:30:15.123456":           true,
		"2025-10-11T12:30:15+02:00":            true,
		`{"at":"2025-10-11T10:30:15Z"}`:        true,
		"2025-10-11 09:30:15+00":               false,
		"2025-10-11":                           true,
		"a/20251011/1":                         true,
		"2025-10-12":                           false,
		"1760178615":                           true, // seconds
		"1760178615123":                        true,
		"1760178615123456":                     true,
		"id-1760178615123456789":               true,
		"1760178000":                           false,
		"17601786151":                          false,
		"7":                                    false,
		"":                                     false,
		Null:                                   false,
		"0199d2c4-0000-7000-8000-000000000000": false,
	} {
		require.Equal(t, want, ContainsTime(value, now, now), "%q", value)
	}
}

// schema has a table t(id, n) with the given rows.
func schema(rows ...[]string) Schema {
	return Schema{{Name: "t", Columns: []Column{{Name: "t.id"}, {Name: "t.n"}}, Rows: rows}}
}

func TestDiff(t *testing.T) {
	t.Parallel()
	a := schema([]string{"1", "x"}, []string{"2", "x"}, []string{"2", "x"})
	require.Empty(t, Diff(a, schema([]string{"2", "x"}, []string{"1", "x"}, []string{"2", "x"}), nil), "another order")
	require.Equal(t, `t
     id  n
  -  1   x
  -  2   x
  +  3   null
`, Diff(a, schema([]string{"2", "x"}, []string{"3", Null}), nil))
	require.Empty(t, Diff(a, schema([]string{"7", "x"}, []string{"8", "x"}, []string{"9", "x"}), Ignored{"t.id": true}))
	require.Empty(t, Diff(a, schema(), Ignored{"t": true}))
	require.Equal(t, "t\n     id  n\n  +  1   \"\"\n", Diff(nil, schema([]string{"1", ""}), nil), "a new table")
}

func TestDiffOfManyRowsIsShort(t *testing.T) {
	t.Parallel()
	rows := make([][]string, maxRows+5)
	for i := range rows {
		rows[i] = []string{"1", "x"}
	}
	require.Contains(t, Diff(schema(), schema(rows...), nil), "… and 5 more rows")
}

func TestDifferences(t *testing.T) {
	t.Parallel()
	a, b := schema([]string{"1", "x"}, []string{"2", "y"}), schema([]string{"2", "x"}, []string{"1", "z"})
	require.Equal(t, []Difference{{Column: Column{Name: "t.n"}, A: "y", B: "z"}}, Differences(a, b, nil))
	require.Empty(t, Differences(a, b, Ignored{"t.n": true}))
	require.Equal(t, []Difference{{Column: Column{Name: "t"}, Rows: true, A: "2", B: "0"}}, Differences(a, schema(), nil))
}

func TestSequenceValuesAreRecognized(t *testing.T) {
	t.Parallel()
	counted := func(a, b string) bool {
		all := Differences(schema([]string{a, "x"}, []string{"7", "x"}), schema([]string{"7", "x"}, []string{b, "x"}), nil)
		require.Len(t, all, 1)
		return all[0].FromSequence
	}
	require.True(t, counted("9", "1009"))
	require.True(t, counted("INV-2025-0001", "INV-2025-1001"))
	require.False(t, counted("9", "1010"))
	require.False(t, counted("a9", "b1009"))
	require.False(t, counted("9", "10091009"))
	require.False(t, counted("a", "b"))
}

func TestDifferenceHasTheValuesOfOneRow(t *testing.T) {
	t.Parallel()
	a := schema([]string{"1", "3 paid"}, []string{"2", "8 shipped"})
	b := schema([]string{"1", "9 paid"}, []string{"2", "4 shipped"})
	require.Equal(t, []Difference{{Column: Column{Name: "t.n"}, A: "3 paid", B: "9 paid"}}, Differences(a, b, nil))
}

func TestDiffWithNullsSkipsTheTimeOfTheLatestChange(t *testing.T) {
	t.Parallel()
	for column, compared := range map[string]bool{
		"users.deleted_at":         true,
		"updates.completed_at":     true,
		"shop.last_orders.paid_at": true,
		"users.updated_at":         false,
		"users.UpdatedAt":          false,
		"shop.users.date_modified": false,
		"users.last_login":         false,
	} {
		with := func(value string) Schema {
			return Schema{{Name: "t", Columns: []Column{{Name: column}}, Rows: [][]string{{value}}}}
		}
		ignored := Ignored{column: true}
		require.Empty(t, DiffWithNulls(with("10:00"), with("10:01"), ignored, nil), column)
		require.Equal(t, compared, DiffWithNulls(with("10:00"), with(Null), ignored, nil) != "", column)
	}
}
