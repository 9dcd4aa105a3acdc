package loops

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

type bookFunc func(ctx context.Context, tx pgx.Tx, body []byte) error

func onceBefore(ctx context.Context, pool *pgxpool.Pool, body []byte, book bookFunc) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		return book(ctx, tx, body)
	})
}

func onceAfter(ctx context.Context, pool *pgxpool.Pool, schema, id string, body []byte, book bookFunc) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		verdict, err := inbox.Once(ctx, tx, inbox.Delivery{Subscriber: "billing", ID: id, Body: body, Schema: schema})
		if err != nil || verdict == consumer.Duplicate {
			return err
		}
		return book(ctx, tx, body)
	})
}
