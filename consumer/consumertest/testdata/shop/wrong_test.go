package shop

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
)

// The manual prints the report of the first wrong handler. That of the second names a file of the user's module.

func try(t *testing.T, handle func(context.Context, pgx.Tx, Payment) error) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup:    `create table accounts (id text, balance bigint not null)`,
		Handler:  consumer.JSON(handle),
		Messages: consumertest.JSON(Payment{"a", 10}, Payment{"a", 5}),
	})
}

func TestCheckThenInsert(t *testing.T) {
	try(t, func(ctx context.Context, tx pgx.Tx, p Payment) error {
		var exists bool
		if err := tx.QueryRow(ctx, `select exists (select from accounts where id = $1)`, p.Account).Scan(&exists); err != nil {
			return err
		}
		if !exists {
			if _, err := tx.Exec(ctx, `insert into accounts values ($1, 0)`, p.Account); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestGoroutineThatWritesAfterReturn(t *testing.T) {
	try(t, func(ctx context.Context, tx pgx.Tx, p Payment) error {
		go func() { _ = book(ctx, tx, p) }()
		return nil
	})
}
