// Package blocks has the Go blocks of docs/tutorial.md that no test contains.
package blocks

import (
	"context"
	"log"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

func _() consumer.Source {
	source := rabbitmq.Queue(os.Getenv("AMQP_URL"), "payments")
	return source
}

func _(app *ackafter.App) {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: os.Getenv("AMQP_URL")})
	if err != nil {
		log.Fatal(err)
	}
	app.Publish(publisher)
}

type payment struct {
	Account string
	Cents   int64
}

func _(ctx context.Context, tx pgx.Tx, p payment) error {
	var balance int64
	if err := tx.QueryRow(ctx, `select balance from accounts where id = $1`, p.Account).Scan(&balance); err != nil {
		return err
	}
	err := inbox.ExecOne(ctx, tx, `update accounts set balance = $2 where id = $1`, p.Account, balance+p.Cents)
	return err
}

var (
	mails = &command.Queue{Name: "mails"}
	thank = mails.Command("thank", func(p payment) string { return p.Account })
)

func _(ctx context.Context, app *ackafter.App, tx pgx.Tx, p payment) error {
	if err := thank.Send(ctx, tx, p); err != nil {
		return err
	}
	app.Handle(mails, thank.Notify(func(_ context.Context, key string, p payment) error {
		log.Printf("thank you, %s; idempotency key %s", p.Account, key)
		return nil
	}))
	return nil
}
