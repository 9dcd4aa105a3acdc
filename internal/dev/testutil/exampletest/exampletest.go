// Package exampletest runs Examples that need PostgreSQL. They cannot have an Output comment, since
// -short would then run them without a server.
package exampletest

import (
	"context"
	"crypto/rand"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Output runs the examples in turn with an empty database at DATABASE_URL, and returns what they
// print. The test must not be parallel.
func Output(t *testing.T, examples ...func()) string {
	t.Helper()
	t.Setenv("DATABASE_URL", Database(t, pgtest.URL(t)))
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	require.NoError(t, err)
	defer func(stdout *os.File) { os.Stdout = stdout }(os.Stdout)
	os.Stdout = out
	for _, example := range examples {
		example()
	}
	require.NoError(t, out.Close())
	printed, err := os.ReadFile(out.Name())
	require.NoError(t, err)
	return string(printed)
}

// Database returns the address of an empty database, which is dropped when the test ends. options are
// clauses of CREATE DATABASE.
func Database(t *testing.T, databaseURL string, options ...string) string {
	t.Helper()
	name := "test_" + strings.ToLower(rand.Text())
	pool := pgtest.Pool(t, databaseURL)
	t.Cleanup(pool.Close)
	_, err := pool.Exec(t.Context(), "create database "+name+" "+strings.Join(options, " "))
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := pool.Exec(context.Background(), "drop database "+name+" with (force)")
		require.NoError(t, err)
	})
	u, err := url.Parse(databaseURL)
	require.NoError(t, err)
	u.Path = "/" + name
	return u.String()
}
