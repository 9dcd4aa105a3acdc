package shop

import (
	"context"
	"os"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
)

type Payment struct {
	Account string
	Cents   int
}

func book(ctx context.Context, tx pgx.Tx, p Payment) error {
	return inbox.ExecOne(ctx, tx, `update accounts set balance = balance + $2 where id = $1`, p.Account, p.Cents)
}

func TestBookAddsTheAmount(t *testing.T) {
	ctx := t.Context()
	conn, err := pgx.Connect(ctx, os.Getenv("DATABASE_URL"))
	require.NoError(t, err)
	defer conn.Close(ctx) // rolls back
	tx, err := conn.Begin(ctx)
	require.NoError(t, err)
	_, err = tx.Exec(ctx, `create temporary table accounts (id text, balance bigint); insert into accounts values ('a', 5)`)
	require.NoError(t, err)

	m := &consumer.Message{Body: []byte(`{"account": "a", "cents": 10}`)}
	require.NoError(t, consumertest.Work(ctx, t, tx, consumer.JSON(book), m))

	var balance int
	require.NoError(t, tx.QueryRow(ctx, `select balance from accounts`).Scan(&balance))
	require.Equal(t, 15, balance)
}

func TestBook(t *testing.T) {
	consumertest.Run(t, consumertest.Case{
		Setup:    `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0)`,
		Handler:  consumer.JSON(book),
		Messages: consumertest.JSON(Payment{"a", 10}, Payment{"a", 5}),
		Strict:   true,
	})
}
