package sqllibraries

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"time"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/stretchr/testify/require"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/test/interop/sqllibraries/ent"
)

func bonusIn(schema string) command.Command[payment] {
	queue := &command.Queue{Name: "accounts", Writer: outbox.Writer{Schema: schema}}
	return queue.Command("bonus", func(p payment) string { return fmt.Sprint(p.Account) })
}

// openAccount has the block of docs/database-sql.md.
func openAccount(ctx context.Context, db *gorm.DB, bonus command.Command[payment], id int64) error {
	err := db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&account{ID: id}).Error; err != nil {
			return err
		}
		return bonus.SendSQL(ctx, tx.Statement.ConnPool, payment{Account: id, Cents: 500})
	})
	return err
}

func TestCommandsShareTheFateOfAGORMTransaction(t *testing.T) {
	t.Parallel()
	b, ctx := newBank(t), t.Context()
	bonus := bonusIn(b.Schema)
	db, err := gorm.Open(postgres.New(postgres.Config{Conn: openSQL(t, b.pool)}), &gorm.Config{PrepareStmt: true, Logger: logger.Discard})
	require.NoError(t, err)
	require.ErrorContains(t, bonus.SendSQL(ctx, db.Statement.ConnPool, payment{}), "in the transaction")
	require.NoError(t, openAccount(ctx, db, bonus, 1000))
	require.Error(t, db.Transaction(func(tx *gorm.DB) error { return errors.Join(openAccount(ctx, tx, bonus, 1001), errors.New("undo")) }))
	require.Equal(t, 1, b.Int(t, "select count(*) from %s.outbox"))

	b.handle(t, inGORM(lend(t, db), func(ctx context.Context, g *gorm.DB, p payment) error {
		if err := bonus.Part("later").At(time.Now().Add(time.Hour)).SendSQL(ctx, g.Statement.ConnPool, p); err != nil {
			return err
		}
		if canceled, err := bonus.CancelSQL(ctx, g.Statement.ConnPool, p); !canceled {
			return fmt.Errorf("the timer is not canceled: %w", err)
		}
		return openAccount(ctx, g, bonus, 2000+p.Account)
	}), 100, payments(5))
	require.Equal(t, 6, b.Int(t, "select count(distinct id) from %s.outbox where type = 'bonus'"))
	require.Zero(t, b.Int(t, "select count(*) from %s.outbox_scheduled"))
}

func TestCommandsShareTheFateOfAnEntTransaction(t *testing.T) {
	t.Parallel()
	b, ctx := newBank(t), t.Context()
	bonus := bonusIn(b.Schema)
	pay := func(ctx context.Context, client *ent.Client, tx *sql.Tx, p payment) error {
		return errors.Join(client.Account.UpdateOneID(int(p.Account)).AddBalance(1).Exec(ctx), bonus.SendSQL(ctx, tx, p))
	}
	db := openSQL(t, b.pool)
	for _, end := range []func(*sql.Tx) error{(*sql.Tx).Commit, (*sql.Tx).Rollback} {
		tx, err := db.BeginTx(ctx, nil)
		require.NoError(t, err)
		client := ent.NewClient(ent.Driver(entDriver{entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})}))
		require.NoError(t, pay(ctx, client, tx, payment{Account: 1}))
		require.NoError(t, end(tx))
	}

	ms := payments(5)
	b.handle(t, func(ctx context.Context, tx *sql.Tx, p payment) error {
		client, err := entOn(ctx, tx)
		if err != nil {
			return err
		}
		return pay(ctx, client, tx, p)
	}, 100, append(ms, ms...))
	require.Equal(t, 6, b.Int(t, "select sum(balance) from %s.accounts"))
	require.Equal(t, 6, b.Int(t, "select count(*) from %s.outbox"))
}
