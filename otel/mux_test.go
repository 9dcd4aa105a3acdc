package otel_test

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/otel"
)

func TestHandlerMetricsHaveOnlyTheRegisteredTypes(t *testing.T) {
	t.Parallel()
	returns := func(err error) consumer.HandlerFunc[pgx.Tx] {
		return func(context.Context, pgx.Tx, *consumer.Message) error { return err }
	}
	mux := consumer.Mux[pgx.Tx]{
		Handlers: map[string]consumer.Handler[pgx.Tx]{"paid": returns(nil), "refunded": returns(errors.New("no such order"))},
		Unknown:  consumer.SkipUnknown,
	}
	provider, metrics := newExporter(t)
	worker := newWorker(t, pgtest.New(t), mux.Handle) // a function hides the Mux, as an adapter does
	source := memory.New()
	worker.Source = source
	require.NoError(t, otel.Instrument(&worker, otel.Config{MeterProvider: provider}))
	for _, typ := range []string{"paid", `"paid"`, "refunded", "invented by the producer"} {
		source.Publish(&consumer.Message{ID: typ, Type: typ})
	}
	runner, err := consumer.New(worker)
	require.NoError(t, err)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { assert.NoError(t, runner.Run(t.Context())) })
	require.NoError(t, source.Drained(t.Context()))

	scraped := assert.HTTPBody(metrics.ServeHTTP, http.MethodGet, "/", nil)
	require.Regexp(t, `messaging_process_duration_seconds_count{.*ackafter_message_type="paid".*} 2\n`, scraped)
	require.Regexp(t, `ackafter_commit_duration_seconds_count{.*ackafter_message_type="paid".*} 2\n`, scraped)
	require.Regexp(t, `messaging_process_duration_seconds_count{.*ackafter_message_type="refunded".*error_type="handler".*} 1\n`, scraped)
	require.Len(t, regexp.MustCompile(`messaging_process_duration_seconds_count{`).FindAllString(scraped, -1), 3)
	require.NotContains(t, scraped, "invented")
}
