package shop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
)

// migrate stands for a migration tool.
func migrate(ctx context.Context, pool *pgxpool.Pool) error {
	files, err := os.ReadDir("migrations")
	if err != nil {
		return err
	}
	for _, file := range files {
		sql, err := os.ReadFile(filepath.Join("migrations", file.Name()))
		if err != nil {
			return err
		}
		if _, err := pool.Exec(ctx, string(sql)); err != nil {
			return fmt.Errorf("%s: %w", file.Name(), err)
		}
	}
	return nil
}

func bookWithLedger(ctx context.Context, tx pgx.Tx, p Payment) error {
	err := inbox.ExecOne(ctx, tx, `update billing.accounts set balance = balance + $2 where id = $1`, p.Account, p.Cents)
	if err != nil {
		return err
	}
	return inbox.ExecOne(ctx, tx, `insert into public.ledger (account, cents) values ($1, $2)`, p.Account, p.Cents)
}

func TestBookOnTheRealSchema(t *testing.T) {
	consumertest.Run(t, consumertest.Case{
		Template: "template0",
		Migrate:  migrate,
		Setup:    `insert into billing.accounts values ('a', 0)`,
		Handler:  consumer.JSON(bookWithLedger),
		Messages: consumertest.JSON(Payment{"a", 10}, Payment{"a", 5}),
		Strict:   true,
	})
}
