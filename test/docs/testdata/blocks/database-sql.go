// Package blocks has the Go blocks of docs/database-sql.md.
package blocks

import (
	"context"
	"database/sql"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

type payment struct{ Account, Cents int64 }

func book(ctx context.Context, tx *sql.Tx, p payment) error {
	_, err := tx.ExecContext(ctx, `insert into ledger (account, cents) values ($1, $2)`, p.Account, p.Cents)
	return err
}

var _ = ackafter.Consumer{Handler: inbox.SQL(consumer.JSON(book).Handle)}
