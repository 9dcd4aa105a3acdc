package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
)

func init() { parts["leases"] = app.leases }

// leases stores an entity's version, a timeline and a scheduled event, and crashes while it publishes under a lease.
func (a app) leases(ctx context.Context) {
	in := must(inbox.NewWithConfig(a.pool, inbox.Config{Schema: a.schema, Timeline: true}))
	process := func(id string, version int64) {
		must(in.Process(ctx, "orders", []*consumer.Message{{ID: id}}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			stale, err := inbox.Stale(ctx, tx, inbox.Version{Subscriber: "orders", Entity: "order/1", Number: version, Schema: a.schema})
			fmt.Println("handled", id, "stale:", stale)
			if err != nil || stale {
				return err
			}
			return outbox.Writer{Schema: a.schema}.Write(ctx, tx,
				outbox.Event{ID: "slow", Destination: "slow", Topic: "orders", Key: "k", Type: "paid", Body: []byte("leased")},
				outbox.Event{ID: "reminder", Destination: "slow", Topic: "orders", Key: "k", Type: "expired", Body: []byte("due\x00\xff"),
					NotBefore: time.Now().Add(30 * time.Minute)})
		}))
	}
	process("newer", 7)
	if a.resuming {
		process("older", 6)
		// The lease has expired by now. Renew it, to see that a dispatcher waits for it.
		must(a.pool.Exec(ctx, "update "+a.schema+".outbox_leases set owner = 'crashed', expires_at = now() + interval '2 seconds'"))
	}

	publisher := slowPublisher(func(m *consumer.Message) {
		if !a.resuming {
			a.await(ctx, "exists (select from "+a.schema+".outbox_leases)")
			os.Exit(0)
		}
		var leases int
		check(a.pool.QueryRow(ctx, "select count(*) from "+a.schema+".outbox_leases where owner = 'crashed' and expires_at > now()").Scan(&leases))
		fmt.Printf("published %s %q, leases in force: %d\n", m.ID, m.Body, leases)
	})
	defer start(ctx, must(outbox.New(outbox.Config{Pool: a.pool, Schema: a.schema, Destination: "slow", Publisher: publisher})))()
	a.awaitEmpty(ctx, "outbox_scheduled")
	a.awaitEmpty(ctx, "outbox where destination = 'slow'")
}

// slowPublisher is a publisher whose slow calls continue under a lease.
type slowPublisher func(*consumer.Message)

func (slowPublisher) Target(*consumer.Message) brokers.Target {
	return brokers.Target{Name: "receiver", Concurrency: 2}
}

func (publish slowPublisher) Publish(_ context.Context, messages []*consumer.Message) []error {
	for _, m := range messages {
		publish(m)
	}
	return make([]error, len(messages))
}
