package otel_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/otel"
)

func TestInstrumentApp(t *testing.T) {
	t.Parallel()
	spans := tracetest.NewSpanRecorder()
	reader := sdkmetric.NewManualReader()
	cfg := ackafter.Config{DatabaseURL: pgtest.URL(t), Schema: pgtest.New(t).Schema, Keep: time.Hour, Logger: slog.New(slog.DiscardHandler)}
	require.NoError(t, otel.InstrumentApp(&cfg, otel.Config{
		TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)),
		MeterProvider:  sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)),
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	app, err := ackafter.Open(ctx, cfg)
	require.NoError(t, err)
	defer app.Close()
	broker := memory.New()
	broker.Publish(traced(1)...)
	app.Consume(ackafter.Consumer{Name: "billing", Source: broker,
		Handler: consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return nil })})
	result := make(chan error, 1)
	go func() { result <- app.Run(ctx) }()
	require.NoError(t, broker.Drained(ctx))

	var collected metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(ctx, &collected))
	cancel()
	require.NoError(t, <-result)
	var names []string
	for _, scope := range collected.ScopeMetrics {
		for _, m := range scope.Metrics {
			names = append(names, m.Name)
		}
	}
	for _, span := range spans.Ended() {
		names = append(names, span.Name())
	}
	require.Subset(t, names, []string{"process", "ackafter.tables.readable", "ackafter.status.readable", "ackafter.runner.state", "ackafter.rewinds"})
}
