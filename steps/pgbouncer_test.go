//go:build unix

package steps_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/steps"
)

func TestTimeoutBehindAFullPoolerNamesItsSetting(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	bouncer, err := servers.StartPgBouncer(t.Context(), t.TempDir(), pgtest.URL(t), servers.PgBouncerConfig{PoolSize: 1})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
	pool, err := pgxpool.New(t.Context(), bouncer.URL()+"&default_query_exec_mode=exec")
	require.NoError(t, err)
	defer pool.Close()
	var log strings.Builder
	store, err := steps.New(pool, steps.Config{Schema: db.Schema, DatabaseTimeout: 500 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	defer store.Close()
	require.NoError(t, store.Check(t.Context()))

	err = pgx.BeginFunc(t.Context(), pool, func(pgx.Tx) error {
		_, err := steps.Do(t.Context(), store.Of("billing", "1"), "charge", charges)
		return err
	})

	require.ErrorIs(t, err, consumer.ErrPossibleOutage)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "pool_size")
	require.Regexp(t, "WARN.*PgBouncer.*pool_size", log.String())
}
