// Package blocks has the Go blocks of README.md.
package blocks

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

type payment struct{}

var book func(context.Context, pgx.Tx, payment) error

func _(ctx context.Context, pool *pgxpool.Pool, id string, p payment) error {
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		verdict, err := inbox.Once(ctx, tx, inbox.Delivery{Subscriber: "billing", ID: id})
		if err != nil || verdict == consumer.Duplicate {
			return err
		}
		return book(ctx, tx, p)
	})
	return err
}
