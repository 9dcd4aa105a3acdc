//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestPgBouncerRunsOnlyInTheWantedVersion(t *testing.T) {
	program := filepath.Join(t.TempDir(), "another-name")
	require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\necho PgBouncer 1.25.2\n"), 0o755))
	t.Setenv("PGBOUNCER", program)
	t.Setenv(servers.ProgramsVariable, "") // restores it after the test
	t.Setenv("ACKAFTER_ALL", "1")

	version, _, err := findPgBouncer("1.25")(t.Context(), t.TempDir())
	require.NoError(t, err)
	require.Equal(t, "1.25.2", version)

	_, _, err = findPgBouncer("1.2")(t.Context(), t.TempDir())
	require.ErrorIs(t, err, errNotRun)
	require.ErrorContains(t, err, "needs PgBouncer 1.2,")
}
