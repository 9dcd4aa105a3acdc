// Third uses the tables that commit f02a3a1 added, and is built against that commit and the current
// sources. Its arguments are a verb and a schema. "write" migrates and fills the tables, and "resume"
// migrates and prints what it observes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	verb, schema := os.Args[1], os.Args[2]
	in, pool, err := inbox.Open(ctx, os.Getenv("DATABASE_URL"), inbox.Config{Schema: schema, Timeline: true})
	check(err)
	version := map[string]int64{"write": 7, "resume": 6}[verb]
	for _, id := range []string{"write", verb} {
		_, err = in.Process(ctx, "billing", []*consumer.Message{{ID: id}}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			stale, err := inbox.Stale(ctx, tx, inbox.Version{Subscriber: "billing", Entity: "order/1", Number: version, Schema: schema})
			fmt.Println("handled", id, "stale:", stale)
			if err != nil || stale {
				return err
			}
			return outbox.Writer{Schema: schema}.Write(ctx, tx,
				outbox.Event{ID: "slow", Topic: "orders", Key: "k", Type: "paid", Body: []byte("leased")},
				outbox.Event{ID: "reminder", Topic: "orders", Key: "k", Type: "expired", Body: []byte("due\x00\xff"), NotBefore: time.Now().Add(time.Hour)})
		})
		check(err)
	}
	count := func(from string) (n int) {
		check(pool.QueryRow(ctx, "select count(*) from "+schema+"."+from).Scan(&n))
		return n
	}
	publisher := publisherFunc(func(m *consumer.Message) {
		for verb == "write" { // hang until the call has a lease, and then crash
			if count("outbox_leases") > 0 {
				os.Exit(0)
			}
			time.Sleep(10 * time.Millisecond)
		}
		fmt.Printf("published %s %q, leases in force: %d\n", m.ID, m.Body, count("outbox_leases where owner = 'crashed' and expires_at > now()"))
		if m.ID == "reminder" {
			cancel()
		}
	})
	dispatcher, err := outbox.New(outbox.Config{Pool: pool, Schema: schema, Publisher: publisher})
	check(err)
	_ = dispatcher.Run(ctx) // the test compares the output
}

// publisherFunc is a publisher whose slow calls continue under a lease.
type publisherFunc func(*consumer.Message)

func (publisherFunc) Target(*consumer.Message) brokers.Target {
	return brokers.Target{Name: "receiver", Concurrency: 2}
}

func (publish publisherFunc) Publish(_ context.Context, messages []*consumer.Message) []error {
	for _, m := range messages {
		publish(m)
	}
	return make([]error, len(messages))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
