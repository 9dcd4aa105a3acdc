package nats_test

import (
	"context"
	"log"
	"os"

	"github.com/jackc/pgx/v5"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
)

// These functions compile the blocks of README.md that no example or test contains.

// The producer sends no ID.
func _() {
	app.Consume(ackafter.Consumer{
		Name:      "billing",
		Source:    nats.Consumer(os.Getenv("NATS_URL"), "PAYMENTS", "billing"),
		Handler:   handler,
		Configure: func(c *consumer.Config[pgx.Tx]) { c.MessageID = consumer.PositionID }, // in ackafter.Consumer
	})
}

// The publisher reaches the streams of the domain "hub" through a leaf node.
func _() {
	conn, err := natsgo.Connect(os.Getenv("NATS_URL"), natsgo.MaxReconnects(-1))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close() // after app.Run has returned
	js, err := jetstream.NewWithDomain(conn, "hub")
	if err != nil {
		log.Fatal(err)
	}
	publisher, err := nats.NewPublisher(nats.PublisherConfig{JetStream: js})
	if err != nil {
		log.Fatal(err)
	}
	app.Publish(publisher)
	if err := app.Run(context.Background()); err != nil {
		log.Print(err)
	}
}
