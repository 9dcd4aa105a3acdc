// Command invoices creates and charges invoices in batches, until it is killed. Its arguments are the schema, its own
// name, the provider's URL, "kafka" or "rabbitmq", and the topic or queue. It uses only the API of commit b72cbe00.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

type command struct {
	Action   string
	Customer int
}

type billing struct {
	name, provider string
	steps          *steps.Store
	failed         sync.Map // the customers whose "fail" this process has seen
}

func main() {
	ctx := context.Background()
	schema := os.Args[1]
	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL:   os.Getenv("DATABASE_URL"),
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = schema },
		Schema:        schema,
		Keep:          30 * 24 * time.Hour,
		Logger:        slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	check(err)
	b := &billing{name: os.Args[2], provider: os.Args[3], steps: app.Steps()}
	app.Consume(ackafter.Consumer{
		Name:     "billing",
		Source:   source(os.Args[4], os.Args[5]),
		Handler:  consumer.JSON(b.handle),
		MaxBatch: 100,
		Configure: func(c *consumer.Config[pgx.Tx]) {
			c.MessageID = consumer.HeaderID("id")
			c.Key = func(m *consumer.Message) []byte { return []byte(m.Headers.Get("customer")) }
			c.CrashLimit = 100 // no message causes the kills
		},
	})
	check(app.Run(ctx))
}

func source(broker, name string) consumer.Source {
	if broker == "rabbitmq" {
		s, err := rabbitmq.New(rabbitmq.Config{URL: os.Getenv("AMQP_URL"), Queue: name, Prefetch: 200})
		check(err)
		return s
	}
	s, err := kafka.New(kafka.Config{
		Brokers:           strings.Split(os.Getenv("KAFKA_BROKERS"), ","),
		Group:             name,
		Topics:            []string{name},
		SessionTimeout:    6 * time.Second,
		HeartbeatInterval: 200 * time.Millisecond,
	})
	check(err)
	return s
}

func (b *billing) handle(ctx context.Context, tx pgx.Tx, c command) error {
	switch c.Action {
	case "create":
		return inbox.ExecOne(ctx, tx, `insert into invoices (customer) values ($1)`, c.Customer)
	case "charge":
		return b.charge(ctx, tx, c.Customer)
	}
	if _, again := b.failed.LoadOrStore(c.Customer, true); !again {
		return errors.New("a failure that has nothing to do with the invoices")
	}
	return nil
}

// charge names its step after the invoice, whose ID comes from a sequence.
func (b *billing) charge(ctx context.Context, tx pgx.Tx, customer int) error {
	var invoice int
	if err := tx.QueryRow(ctx, `select id from invoices where customer = $1 for update`, customer).Scan(&invoice); err != nil {
		return err
	}
	_, err := steps.Do(ctx, b.steps.FromContext(ctx), fmt.Sprint("invoice/", invoice), func(_ context.Context, key string) (int, error) {
		response, err := http.PostForm(b.provider, url.Values{"key": {key}, "customer": {fmt.Sprint(customer)}, "worker": {b.name}})
		if err != nil {
			return 0, err
		}
		return response.StatusCode, response.Body.Close()
	})
	if err != nil {
		return err
	}
	return inbox.ExecOne(ctx, tx, `update invoices set payments = payments + 1 where id = $1`, invoice)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
