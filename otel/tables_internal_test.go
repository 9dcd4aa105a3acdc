package otel

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
)

func TestSlowReadIsFollowedByAWholeInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reader := sdkmetric.NewManualReader()
		provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		w, err := newWatcher(provider, &pgxpool.Pool{}, TablesConfig{}, TablesConfig{Interval: statusInterval, Timeout: statusTimeout})
		require.NoError(t, err)
		reads := 0
		_, err = w.register(w.gauge("readable", "", ""), func(ctx context.Context) ([]sample, error) {
			reads++
			<-ctx.Done()
			return nil, nil
		})
		require.NoError(t, err)
		readsAfter := func(pause time.Duration) int {
			time.Sleep(pause)
			require.NoError(t, reader.Collect(t.Context(), &metricdata.ResourceMetrics{}))
			return reads
		}

		require.Equal(t, 1, readsAfter(0))
		require.Equal(t, 1, readsAfter(statusInterval-time.Second))
		require.Equal(t, 2, readsAfter(time.Second))
	})
}

func TestCollectionFitsAScrapeWhileTheDatabaseDoesNotRespond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config, err := pgxpool.ParseConfig("postgres://127.0.0.1/silent")
		require.NoError(t, err)
		config.BeforeConnect = func(ctx context.Context, _ *pgx.ConnConfig) error {
			<-ctx.Done()
			return ctx.Err()
		}
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		require.NoError(t, err)
		defer pool.Close()
		reader := sdkmetric.NewManualReader()
		stop, err := watchSchema(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)), pool, TablesConfig{})
		require.NoError(t, err)
		defer stop()

		began := time.Now()
		require.NoError(t, reader.Collect(t.Context(), &metricdata.ResourceMetrics{}))
		require.Equal(t, 9*time.Second, time.Since(began), "Prometheus waits for 10 s")
	})
}
