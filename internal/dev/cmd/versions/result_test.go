//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestAFailureReachesThePage(t *testing.T) {
	r := result{version: "1.2"}
	require.False(t, r.ok(), "no test has run")
	var printed strings.Builder
	r.count([]byte(`{"Action":"output","Package":"x/p","Test":"TestA","Output":"fine"}
{"Action":"pass","Package":"x/p","Test":"TestA/sub"}
{"Action":"pass","Package":"x/p","Test":"TestA"}
{"Action":"output","Package":"x/p","Test":"TestB/sub","Output":"why"}
{"Action":"fail","Package":"x/p","Test":"TestB/sub"}
{"Action":"fail","Package":"x/p","Test":"TestB"}
{"Action":"skip","Package":"x/p","Test":"TestC"}
{"Action":"output","Package":"x/p","Test":"TestD/slow","Output":"`+testmain.LeftToFull+`"}
{"Action":"skip","Package":"x/p","Test":"TestD/slow"}`), &printed)
	require.False(t, r.ok())
	require.Equal(t, "why", printed.String())

	page := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(page, []byte("| `a` | old |\n| `b` | old |\n"), 0o600))
	require.NoError(t, writeRow(page, "a", r, time.Time{}))
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, "| `a` | 1.2 | 1 passed, **failed**: p TestB, p TestC | 0001-01-01 |\n| `b` | old |\n", string(text))
}

func TestTargetsHaveRowsAndPackages(t *testing.T) {
	t.Chdir("../../../..")
	require.Subset(t, databasePackages(), []string{"failures", "inbox", "migrations", "outbox", "test/inbox", "test/outbox"})
	page, err := os.ReadFile("internal/dev/cmd/versions/README.md")
	require.NoError(t, err)
	for _, target := range targets() {
		require.Contains(t, string(page), "| `"+target.name+"` |")
		for _, dir := range target.packages {
			require.DirExists(t, dir)
		}
	}
	_, err = choose([]string{"postgres-13"})
	require.ErrorContains(t, err, "postgresql-13")
}
