// Load migrates a schema, and then handles messages with one step each. It prints a line for each line of
// its input, and the line "stop" ends the traffic. It exits as soon as a step or an attempt fails.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

func main() {
	ctx, schema := context.Background(), os.Args[1]
	in, pool, err := inbox.Open(ctx, os.Getenv("DATABASE_URL"), inbox.Config{Schema: schema})
	check(err)
	store, err := steps.New(pool, steps.Config{Schema: schema})
	check(err)
	broker := memory.New()
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "billing", Source: broker, Inbox: in, Workers: 3,
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if m.Attempt > 1 {
				log.Fatal("an attempt has failed: ", m.ID)
			}
			_, err := steps.Do(ctx, store.Of("billing", m.ID), "charge", func(context.Context, string) (string, error) { return m.ID, nil })
			check(err)
			_, err = tx.Exec(ctx, "insert into "+schema+".effects values ($1)", m.ID)
			return err
		}),
	})
	check(err)

	stop := make(chan struct{})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println("done") {
		switch lines.Text() {
		case "start":
			go func() { check(runner.Run(ctx)) }()
			go publish(broker, stop)
		case "stop":
			stop <- struct{}{}
			check(broker.Drained(ctx))
		}
	}
}

func publish(broker *memory.Broker, stop <-chan struct{}) {
	ticks := time.Tick(20 * time.Millisecond)
	for n := 0; ; n++ {
		select {
		case <-ticks:
			broker.Publish(&consumer.Message{ID: fmt.Sprint("m", n)})
		case <-stop:
			return
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
