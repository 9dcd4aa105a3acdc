// Package blocks has the Go blocks of docs/scaling.md that no test contains.
package blocks

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

type payment struct{ Account, Cents int64 }

func book(ctx context.Context, tx pgx.Tx, p payment) error {
	return inbox.QueueOne(tx, `update accounts set balance = balance + $2 where id = $1`, p.Account, p.Cents)
}

func _(app *ackafter.App, source consumer.Source, handler consumer.Handler[pgx.Tx]) {
	app.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: handler, Workers: 10})
	app.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: consumer.JSON(book), MaxBatch: 100})
}
