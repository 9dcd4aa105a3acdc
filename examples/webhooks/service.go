package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/webhook"
)

type payment struct {
	ID     int `json:"id"`
	Amount int `json:"amount"`
}

// service is the code under test. Receiver and worker are separate processes here so that each can
// be killed; one process can do both.
func service(ctx context.Context, role string) error {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	slog.SetLogLoggerLevel(slog.LevelError) // forgeries and crashes are expected here
	schema := os.Getenv("SCHEMA")
	hooks, err := webhook.New(webhook.Config{
		Pool:     pool,
		Schema:   schema,
		Name:     "payments",
		Verifier: webhook.Standard(os.Getenv("WEBHOOK_SECRET")),
		Lease:    time.Second, // short, because the next worker waits for a killed worker's lease
	})
	if err != nil {
		return err
	}
	if role == worker {
		return work(ctx, pool, schema, hooks)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("POST /hooks/payments", hooks)
	child.Ready("http://" + listener.Addr().String() + "/hooks/payments")
	return (&http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}).Serve(listener)
}

func work(ctx context.Context, pool *pgxpool.Pool, schema string, hooks *webhook.Endpoint) error {
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: schema})
	if err != nil {
		return err
	}
	// The ledger only adds rows, so it needs no KeepOrder.
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "ledger",
		Source:     hooks,
		Inbox:      in,
		CrashLimit: 1000, // the kills are not the fault of any message
		Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, p payment) error {
			if p.Amount == 0 { // a missing or misspelled field decodes as zero
				return consumer.Permanent(errors.New("the payment has no amount"))
			}
			_, err := tx.Exec(ctx, `insert into `+schema+`.ledger values ($1, $2)`, p.ID, p.Amount)
			return err
		}),
	})
	if err != nil {
		return err
	}
	child.Ready("working")
	return runner.Run(ctx)
}
