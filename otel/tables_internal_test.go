package otel

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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
		w, err := newWatcher(provider, &pgxpool.Pool{}, TablesConfig{}, statusInterval)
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
