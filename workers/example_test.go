package workers_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/workers"
)

// This example pauses a subscriber in all processes while a provider is under maintenance.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	control, err := workers.New(pool, workers.Config{})
	if err != nil {
		log.Fatal(err)
	}

	billing := workers.Target{Subscriber: "billing"}
	if err := control.As("release-script").Pause(ctx, billing, "the payment provider is under maintenance"); err != nil {
		log.Fatal(err)
	}
	paused, err := control.Wait(ctx, billing)
	if err != nil {
		log.Fatal(err)
	}
	for _, w := range paused {
		fmt.Printf("%s (pid %d) has paused\n", w.Host, w.PID)
	}
}

// An outbox destination is paused like a subscriber. The empty name is the default destination.
func ExampleDestination() {
	fmt.Println(workers.Destination("").Subscriber)
	fmt.Println(workers.Destination("partners").Subscriber)
	// Output:
	// ackafter.outbox
	// ackafter.outbox/partners
}
