package otel_test

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/metric"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/otel"
)

// The block of docs/operating.md only has to compile.
func _(ctx context.Context, url string, meters metric.MeterProvider) error {
	cfg := ackafter.Config{DatabaseURL: url, Keep: 30 * 24 * time.Hour, AdminAddr: ":8080"}
	if err := otel.InstrumentApp(&cfg, otel.Config{MeterProvider: meters}); err != nil {
		return err
	}
	app, err := ackafter.Open(ctx, cfg)
	if err != nil {
		return err
	}
	app.HandleAdmin("GET /metrics", promhttp.Handler())
	return app.Run(ctx)
}
