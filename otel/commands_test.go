package otel_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/otel"
	"github.com/ackafter/ackafter/steps"
)

// A request sends a charge, whose Book sends a timer.
func TestCommandsAreLinkedToTheirSendersAndMeasuredByName(t *testing.T) {
	t.Parallel()
	spans := tracetest.NewSpanRecorder()
	meters, metrics := newExporter(t)
	cfg := ackafter.Config{
		DatabaseURL: pgtest.URL(t), Schema: pgtest.New(t).Schema, Keep: time.Hour, SkipSignalHandling: true, Logger: slog.New(slog.DiscardHandler),
	}
	require.NoError(t, otel.InstrumentApp(&cfg, otel.Config{
		TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)), MeterProvider: meters, Propagator: propagation.TraceContext{},
	}))
	app, err := ackafter.Open(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(app.Close)
	orders := &command.Queue{Name: "orders"}
	charge, ship := orders.Command("charge", command.NoKey[string]), orders.Command("ship", command.NoKey[string])
	running := make(chan trace.SpanContext, 3) // the span of the request, and of each command
	app.Handle(orders,
		charge.Call(command.Call[string, string]{
			Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
			Do:      func(context.Context, string, string) (string, error) { return "ch-1", nil },
			Book: func(ctx context.Context, tx pgx.Tx, order, _ string) error {
				running <- trace.SpanContextFromContext(ctx)
				return ship.At(time.Now()).Send(ctx, tx, order)
			},
		}),
		ship.Handle(func(ctx context.Context, _ pgx.Tx, _ string) error {
			running <- trace.SpanContextFromContext(ctx)
			return nil
		}))
	keys, err := app.Keys(idempotency.Config{Tenant: func(*http.Request) string { return "ann" }, OptionalKey: true})
	require.NoError(t, err)
	keys.Handle("pay", func(tx pgx.Tx, _ http.ResponseWriter, r *http.Request) {
		running <- trace.SpanContextFromContext(r.Context())
		assert.NoError(t, charge.Send(r.Context(), tx, "o-1"))
	}).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil))
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	workers.Go(func() { assert.NoError(t, app.Run(t.Context())) })

	senders := map[trace.SpanID]trace.SpanID{}
	poll.Equal(t, "the linked spans of commands", 2, func() int {
		for _, span := range spans.Ended() {
			if span.Name() == "process orders" && len(span.Links()) == 1 {
				senders[span.SpanContext().SpanID()] = span.Links()[0].SpanContext.SpanID()
			}
		}
		return len(senders)
	})
	request, charged, shipped := (<-running).SpanID(), (<-running).SpanID(), (<-running).SpanID()
	require.Equal(t, map[trace.SpanID]trace.SpanID{charged: request, shipped: charged}, senders)
	for _, name := range []string{"charge", "ship"} {
		series := regexp.MustCompile(`messaging_process_duration_seconds_count{.*ackafter_message_type="` + name + `".*ackafter_subscriber="orders".*} 1\n`)
		poll.Until(t, "the duration of "+name, func() bool { return series.MatchString(assert.HTTPBody(metrics.ServeHTTP, http.MethodGet, "/", nil)) })
	}
}
