package migrations_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
)

func TestExamplesRun(t *testing.T) {
	exampletest.Output(t, ExampleApply)
	pool := pgtest.Pool(t, os.Getenv("DATABASE_URL"))
	defer pool.Close()
	require.NoError(t, migrations.Check(t.Context(), pool, migrations.DefaultSchema))

	t.Chdir(t.TempDir())
	ExampleFS()
	require.FileExists(t, "migrations/inbox/001_processed_messages.sql")
	require.FileExists(t, "migrations/features/030_steps_uses.sql")
}
