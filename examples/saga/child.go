package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/steps"
)

// callTimeout is short to keep the example fast.
const callTimeout = 500 * time.Millisecond

// runChild runs the worker in the process that the example kills. Its settings do not suit production.
func runChild(ctx context.Context) error {
	schema := os.Getenv("SCHEMA")
	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL:   os.Getenv("DATABASE_URL"),
		Keep:          30 * 24 * time.Hour,
		Schema:        schema,
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = schema },
		Steps:         steps.Config{CallTimeout: callTimeout},
		Logger:        slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	defer app.Close()
	// On a reused connection, net/http would retry and hide a lost response.
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	if os.Getenv("RANDOM_KEYS") == "true" {
		client.Transport = keyRandomizer{client.Transport}
	}
	w := &worker{steps: app.Steps(), client: client, provider: os.Getenv("PROVIDER")}
	app.Consume(ackafter.Consumer{Name: "orders", Source: submissions(), Handler: consumer.JSON(w.handle), Configure: retryQuickly})
	child.Ready("")
	return app.Run(ctx)
}

func retryQuickly(c *consumer.Config[pgx.Tx]) {
	c.Attempts = 50
	c.Retry.Max = 50 * time.Millisecond
}

// submissions returns a broker with a double click for each order. Every new process gets them all again.
func submissions() *memory.Broker {
	broker := memory.New()
	for order := 1; order <= orders; order++ {
		for click := range 2 {
			broker.Publish(&consumer.Message{
				ID:   fmt.Sprint(order, "-", click),
				Key:  fmt.Append(nil, order),
				Body: fmt.Appendf(nil, `{"Order": "%d"}`, order),
			})
		}
	}
	return broker
}

// keyRandomizer makes the mistake of sending a new idempotency key with each request.
type keyRandomizer struct{ next http.RoundTripper }

func (k keyRandomizer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Idempotency-Key", rand.Text())
	return k.next.RoundTrip(r)
}
