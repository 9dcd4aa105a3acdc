package migrations_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
)

func TestApplyWithoutAPool(t *testing.T) {
	t.Parallel()
	require.EqualError(t, migrations.Apply(t.Context(), nil, migrations.Config{}), "migrations: the pool is nil")
}

func TestLongLockTimeout(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	require.NoError(t, migrations.Apply(t.Context(), db.Pool, migrations.Config{Schema: db.Schema, LockTimeout: 1000 * time.Hour}))
}
