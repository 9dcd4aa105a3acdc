// Package blocks has the Go blocks of docs/app.md that no test contains.
package blocks

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

type payment struct{ Account, Cents int64 }

var (
	cache      sync.Map
	validLogin func(user, password string) bool
	fetchToken func(context.Context) (string, error)
)

func book(ctx context.Context, tx pgx.Tx, p payment) error {
	err := inbox.ExecOne(ctx, tx, `update accounts set balance = balance + $2 where id = $1`, p.Account, p.Cents)
	if err != nil {
		return err
	}
	return inbox.AfterCommit(ctx, func(ctx context.Context) { cache.Delete(p.Account) })
}

func _(ctx context.Context, url string, brokers []string, publisher *kafka.Publisher) error {
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: url, Keep: 30 * 24 * time.Hour, AdminAddr: ":8080"})
	if err != nil {
		return err
	}
	defer app.Close()
	app.Consume(ackafter.Consumer{Name: "billing", Source: kafka.Group(brokers, "billing", "payments"), Handler: consumer.JSON(book)})
	app.Publish(publisher) // if handlers write events to the outbox
	return app.Run(ctx)
}

func _(app *ackafter.App, source consumer.Source) {
	app.Consume(ackafter.Consumer{
		Name:    "billing",
		Source:  source,
		Handler: consumer.JSON(book),
		Configure: func(c *consumer.Config[pgx.Tx]) {
			c.HandlerTimeout = 2 * time.Minute
		},
	})
}

var _ = ackafter.Config{
	Logger: slog.New(slog.NewJSONHandler(os.Stderr, nil)),
	Authenticate: func(r *http.Request) (operator string, ok bool) {
		user, password, _ := r.BasicAuth()
		return user, validLogin(user, password) // your own check
	},
	ConfigurePool: func(c *pgxpool.Config) {
		c.BeforeConnect = func(ctx context.Context, conn *pgx.ConnConfig) (err error) {
			conn.Password, err = fetchToken(ctx)
			return err
		}
	},
}
