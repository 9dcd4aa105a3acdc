package sqlfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnlistedSQLIsReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "a.go"), []byte(`package a
const (
	byID      = "where id = $1::text"
	listedSQL = "select * from {table} " + byID
	lockSQL   = listedSQL + " for update"
)
func remove(table string) { exec("delete from " + table + " " + byID, "selected by a user") }
`), 0o600))

	missing, err := missingSQL(dir, []string{`select * from "s"."t" where id = $1::text`})
	require.NoError(t, err)
	require.Len(t, missing, 2)
	require.Contains(t, missing[0], "for update")
	require.Contains(t, missing[1], "delete from")
}

func FuzzFormatDependsOnlyOnTheWords(f *testing.F) {
	f.Add("select a, 'b  (c' from (select " + strings.Repeat("x between 1 and 2 and ", 9) + "y) t where f(a, b)")
	f.Fuzz(func(t *testing.T, sql string) {
		once := format(sql)
		require.Equal(t, withoutSpace(once), withoutSpace(format(once)))
		require.Equal(t, once, format("\n\t"+sql))
	})
}
