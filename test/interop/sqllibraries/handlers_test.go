package sqllibraries

import (
	"context"
	"database/sql"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
	"gorm.io/gorm/logger"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/test/interop/sqllibraries/ent"
	"github.com/ackafter/ackafter/test/interop/sqllibraries/sqlc"
)

// The handlers of docs/existing-service.md.

type payment struct{ Account, Cents int64 }

type account struct{ ID, Balance int64 }

type handler = func(ctx context.Context, tx *sql.Tx, p payment) error

const credit = "update accounts set balance = balance + $1 where id = $2"

// libraries builds each library's handler from a *sql.DB.
var libraries = map[string]func(*testing.T, *sql.DB) handler{
	"database_sql": func(*testing.T, *sql.DB) handler { return withSQL },
	"sqlc":         func(*testing.T, *sql.DB) handler { return withSqlc },
	"ent":          func(*testing.T, *sql.DB) handler { return withEnt },
	"gorm":         withGORM,
	"sqlx":         withSqlx,
	"bun":          withBun,
}

func openSQL(t *testing.T, pool *pgxpool.Pool) *sql.DB {
	db := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func withSQL(ctx context.Context, tx *sql.Tx, p payment) error {
	result, err := tx.ExecContext(ctx, credit, p.Cents, p.Account)
	if err != nil {
		return err
	}
	n, err := result.RowsAffected()
	if err == nil && n == 0 {
		return sql.ErrNoRows
	}
	return err
}

func withSqlc(ctx context.Context, tx *sql.Tx, p payment) error {
	_, err := sqlc.New(tx).Credit(ctx, sqlc.CreditParams{ID: p.Account, Cents: p.Cents})
	return err
}

// entDriver keeps ent from beginning a transaction of its own for a mutation.
type entDriver struct{ dialect.Driver }

func (d entDriver) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }

func withEnt(ctx context.Context, tx *sql.Tx, p payment) error {
	client := ent.NewClient(ent.Driver(entDriver{entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})}))
	return client.Account.UpdateOneID(int(p.Account)).AddBalance(p.Cents).Exec(ctx)
}

func openGORM(t *testing.T, pool *sql.DB) *gorm.DB {
	db, err := gorm.Open(postgres.New(postgres.Config{Conn: pool}), &gorm.Config{Logger: logger.Discard, DisableAutomaticPing: true})
	require.NoError(t, err)
	return db
}

func gormOn(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	g := db.Session(&gorm.Session{Context: ctx, NewDB: true})
	g.Statement.ConnPool = &inbox.StrictTx{Tx: tx}
	return g
}

func withGORM(t *testing.T, pool *sql.DB) handler {
	db := openGORM(t, pool)
	return func(ctx context.Context, tx *sql.Tx, p payment) error {
		result := gormOn(ctx, db, tx).Model(&account{ID: p.Account}).Clauses(clause.Returning{}).
			Update("balance", gorm.Expr("balance + ?", p.Cents))
		if result.Error == nil && result.RowsAffected == 0 {
			return gorm.ErrRecordNotFound
		}
		return result.Error
	}
}

// withSqlx needs the call of sqlx.BindDriver in TestMain.
func withSqlx(_ *testing.T, pool *sql.DB) handler {
	db := sqlx.NewDb(pool, "pgx")
	return func(ctx context.Context, tx *sql.Tx, p payment) error {
		x := &sqlx.Tx{Tx: tx, Mapper: db.Mapper}
		query, args, err := x.BindNamed("update accounts set balance = balance + :cents where id = :account returning *", p)
		if err != nil {
			return err
		}
		return x.GetContext(ctx, &account{}, query, args...)
	}
}

func withBun(_ *testing.T, pool *sql.DB) handler {
	db := bun.NewDB(pool, pgdialect.New())
	return func(ctx context.Context, tx *sql.Tx, p payment) error {
		return db.NewUpdate().Conn(tx).Model(&account{}).
			Set("balance = balance + ?", p.Cents).Where("id = ?", p.Account).Returning("*").Scan(ctx)
	}
}
