// Payouts is an app that makes a call for each message of a RabbitMQ queue. Its arguments are a schema, the queue and a name
// for its bookings. The table plans says whether a message's call "fails", or its handler "gives up".
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

func main() {
	ctx := context.Background()
	schema, queue, worker := os.Args[1], os.Args[2], os.Args[3]
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: schema, Keep: 30 * 24 * time.Hour})
	check(err)
	store := app.Steps()
	handle := func(ctx context.Context, tx pgx.Tx, n int) error {
		m := consumer.MessageFrom(ctx)
		var plan string
		if err := tx.QueryRow(ctx, "select coalesce(max(plan), '') from "+schema+".plans where id = $1", m.ID).Scan(&plan); err != nil {
			return err
		}
		pay := func(ctx context.Context, key string) (bool, error) {
			_, err := app.Pool().Exec(ctx, "insert into "+schema+".calls values ($1, $2)", m.ID, key)
			if plan == "fails" {
				return false, errors.New("504 Gateway Timeout")
			}
			return true, err
		}
		if plan != "gives up" {
			if _, err := steps.Do(ctx, store.FromContext(ctx), "payout", pay); err != nil {
				return err
			}
		}
		return inbox.ExecOne(ctx, tx, "insert into "+schema+".bookings (id, key, n, worker) values ($1, $2, $3, $4)", m.ID, string(m.Key), n, worker)
	}
	app.Consume(ackafter.Consumer{Name: "payouts", Source: rabbitmq.Queue(os.Getenv("AMQP_URL"), queue), Handler: consumer.JSON(handle),
		Configure: func(c *consumer.Config[pgx.Tx]) {
			c.Workers = 2
			c.Attempts = 1
			c.RetryLater = []time.Duration{time.Hour}
			c.RetryPoll = 100 * time.Millisecond
		}})
	check(app.Run(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
