package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestDemoPrintsWhatTheREADMEShowsAndLeavesNoTable(t *testing.T) { // not parallel: it sets DATABASE_URL
	database := exampletest.Database(t, pgtest.URL(t))
	t.Setenv("DATABASE_URL", database)
	var printed strings.Builder

	require.NoError(t, demo(t.Context(), &printed))

	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	require.Contains(t, string(readme), "```text\n"+printed.String()+"```")
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	require.Zero(t, db.Int(t, "select count(*) from pg_stat_user_tables"))
}
