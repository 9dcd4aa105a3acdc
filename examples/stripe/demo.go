package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/examples/internal/local"
)

// demo runs the shop against the mock, plays its customers, and prints what happens to their orders.
func demo(ctx context.Context, out io.Writer) (err error) {
	databaseURL, stopDatabase, err := local.Database(ctx)
	if err != nil {
		return err
	}
	defer stopDatabase()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	// A schema of its own keeps the mock from paying the orders of a real shop in the same database.
	schema := "stripe_demo_" + strings.ToLower(rand.Text())
	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL:        databaseURL,
		Keep:               keep,
		Schema:             schema,
		ConfigurePool:      func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = schema },
		SkipSignalHandling: true,
		Logger:             slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	defer app.Close()
	defer func() { err = errors.Join(err, dropSchema(ctx, app.Pool(), schema)) }()

	provider := newMock()
	server := httptest.NewServer(provider)
	defer server.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	if err := addShop(ctx, app, listener, newClient(server.URL), "whsec_demo"); err != nil {
		return err
	}
	played := make(chan error, 1)
	go func() {
		defer cancel()
		played <- play(ctx, "http://"+listener.Addr().String(), provider, out)
	}()
	err = app.Run(ctx)
	cancel()
	return errors.Join(err, <-played)
}

func dropSchema(ctx context.Context, pool *pgxpool.Pool, schema string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	_, err := pool.Exec(ctx, "drop schema "+schema+" cascade")
	return err
}

func play(ctx context.Context, shopURL string, provider *mock, out io.Writer) error {
	fmt.Fprintln(out, "STRIPE_KEY is not set, so Stripe is a local mock. The customers send every request twice.")
	for _, scene := range []struct {
		title, customer, action, outcome string
	}{
		{"A payment", "cus_1", "pay?card=succeeded", "shipped"},
		{"A decline", "cus_2", "pay?card=declined", "declined"},
		{"Another card", "cus_2", "pay?card=succeeded", "shipped"},
		{"A refund", "cus_2", "refund", "refunded"},
	} {
		c := client{shopURL: shopURL, customer: scene.customer}
		order, err := c.postTwice(ctx, "/orders", "the only order") // the same key always returns the same order
		if err != nil {
			return err
		}
		if _, err := c.postTwice(ctx, "/orders/"+order+"/"+scene.action, scene.action); err != nil {
			return err
		}
		if err := c.await(ctx, order, scene.outcome); err != nil {
			return err
		}
		charges, returned := provider.balance(c.customer)
		fmt.Fprintf(out, "%-13s the order of %s is %-9s charges: %d, refunds: %d\n", scene.title+":", c.customer, scene.outcome+";", charges, returned)
	}
	return nil
}

// client is a customer of the shop.
type client struct{ shopURL, customer string }

// postTwice acts like a client that has missed the first response. It returns the order's ID.
func (c client) postTwice(ctx context.Context, path, key string) (order string, err error) {
	if _, err := call[string](ctx, c, http.MethodPost, path, key); err != nil {
		return "", err
	}
	return call[string](ctx, c, http.MethodPost, path, key)
}

// await reads the order until it has the outcome, because a response of 200 means only that a command was accepted.
func (c client) await(ctx context.Context, order, outcome string) error {
	for {
		got, err := call[orderState](ctx, c, http.MethodGet, "/orders/"+order, "")
		if err != nil {
			return fmt.Errorf("wait until the order is %s: %w", outcome, err)
		}
		if got.Status == outcome || (outcome == "declined" && got.Declined != "") {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func call[T any](ctx context.Context, c client, method, path, key string) (result T, err error) {
	r, err := http.NewRequestWithContext(ctx, method, c.shopURL+path, nil)
	if err != nil {
		return result, err
	}
	r.Header.Set("X-Customer", c.customer)
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return result, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return result, fmt.Errorf("%s %s: %s", method, path, response.Status)
	}
	err = json.NewDecoder(response.Body).Decode(&result)
	return result, err
}
