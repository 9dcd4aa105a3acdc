package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestMigrateWarnsIfItsSchemaDisplacesThatOfTheService(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, "create schema %s_app; create table %s_app.accounts ()")
	t.Cleanup(func() { s.MustExec(t, "drop schema %s_app cascade") })
	s.env["DATABASE_URL"] = pgtest.URLWith(t, s.SQL("search_path=%s,%s_app"))

	var stdout, stderr strings.Builder
	require.Equal(t, exitOK, run(t.Context(), process{strings.NewReader(""), &stdout, &stderr, s.getenv}, []string{"migrate"}))
	require.Contains(t, stderr.String(), "in the search_path of the role")
}
