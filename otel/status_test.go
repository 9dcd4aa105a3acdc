package otel_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/otel"
)

func TestOnlyAKnownSuccessOfAJobIsReported(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.periodic_jobs values ('jobs', 'invoices', now(), '1 h'), ('jobs', 'new', now(), '1 h');
insert into %s.processed_messages (subscriber_id, message_id) values ('jobs', 'invoices-2025-01-13T06:00:00Z')`)
	reader := sdkmetric.NewManualReader()
	watch, err := otel.WatchStatus(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)), db.Pool, otel.TablesConfig{Schema: db.Schema})
	require.NoError(t, err)
	defer func() { require.NoError(t, watch.Unregister()) }()

	var points []metricdata.DataPoint[float64]
	poll.Until(t, "the status has been read", func() bool {
		var collected metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(t.Context(), &collected))
		for _, scope := range collected.ScopeMetrics {
			for _, m := range scope.Metrics {
				if m.Name == "ackafter.periodic.last_success.timestamp" {
					points = m.Data.(metricdata.Gauge[float64]).DataPoints
				}
			}
		}
		return len(points) > 0
	})
	require.Len(t, points, 1)
	require.Contains(t, points[0].Attributes.ToSlice(), attribute.String("ackafter.job", "invoices"))
	require.EqualValues(t, time.Date(2025, 1, 13, 6, 0, 0, 0, time.UTC).Unix(), points[0].Value)
}

func TestOutdatedHeartbeatIsNoProblemRightAfterAnOutage(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
values ('billing', 'a', 'runner', '', 1, '', 'running', now() - interval '30 s', '{}')`)
	watch := func() (scrape func() string) {
		provider, metrics := newExporter(t)
		must(otel.WatchStatus(provider, db.Pool, otel.TablesConfig{Schema: db.Schema, Interval: time.Nanosecond, Timeout: time.Minute}))
		return func() string { return assert.HTTPBody(metrics.ServeHTTP, http.MethodGet, "/", nil) }
	}
	require.Contains(t, watch()(), "no_workers")

	scrape := watch()
	db.MustExec(t, "alter table %s.failed_messages rename to hidden")
	require.Regexp(t, `ackafter_status_readable{.*} 0`, scrape())
	db.MustExec(t, "alter table %s.hidden rename to failed_messages")
	after := scrape()
	require.Regexp(t, `ackafter_status_readable{.*} 1`, after)
	require.NotContains(t, after, "no_workers")
}
