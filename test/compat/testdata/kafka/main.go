// Command kafka books the messages of a topic until its standard input is closed. Its arguments are
// the schema, the group and the topic.
package main

import (
	"context"
	"io"
	"log"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

func main() {
	schema, group, topic := os.Args[1], os.Args[2], os.Args[3]
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	in, _, err := inbox.Open(ctx, os.Getenv("DATABASE_URL"), inbox.Config{Schema: schema})
	if err != nil {
		log.Fatal(err)
	}
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "billing", Inbox: in, MessageID: consumer.PositionID,
		Source: kafka.Group(strings.Split(os.Getenv("KAFKA_BROKERS"), ","), group, topic),
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			_, err := tx.Exec(ctx, "insert into "+schema+".effects values ($1)", string(m.Body))
			return err
		}),
	})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	if err := runner.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
