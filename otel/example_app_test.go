package otel_test

import (
	"context"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/otel"
)

// An app that serves its metrics beside its probes.
func ExampleInstrumentApp() {
	exporter, err := prometheus.New()
	check(err)
	meters := metric.NewMeterProvider(metric.WithReader(exporter))

	run := func(ctx context.Context, url string) error {
		cfg := ackafter.Config{DatabaseURL: url, Keep: 30 * 24 * time.Hour, AdminAddr: ":8080"}
		if err := otel.InstrumentApp(&cfg, otel.Config{MeterProvider: meters}); err != nil {
			return err
		}
		app, err := ackafter.Open(ctx, cfg)
		if err != nil {
			return err
		}
		app.HandleAdmin("GET /metrics", promhttp.Handler())
		defer app.Close()
		// Add the consumers here.
		return app.Run(ctx)
	}
	check(run(context.Background(), os.Getenv("DATABASE_URL")))
}
