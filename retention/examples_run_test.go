package retention_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
)

func TestExamplesRun(t *testing.T) {
	migrate := func() {
		pool := pgtest.Pool(t, os.Getenv("DATABASE_URL"))
		defer pool.Close()
		require.NoError(t, migrations.Apply(t.Context(), pool, migrations.Config{}))
	}
	require.Contains(t, exampletest.Output(t, migrate, ExampleCleaner_DryRun), "processed_messages: 0 rows\n")
}
