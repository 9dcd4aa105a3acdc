package sqllibraries

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
)

func TestEventsShareTheFateOfAGORMTransaction(t *testing.T) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) { testGORMEvents(t, false) })
	t.Run("PrepareStmt", func(t *testing.T) { testGORMEvents(t, true) })
}

func testGORMEvents(t *testing.T, prepare bool) {
	b := newBank(t)
	db, err := gorm.Open(postgres.New(postgres.Config{Conn: openSQL(t, b.pool)}), &gorm.Config{PrepareStmt: prepare, Logger: logger.Discard})
	require.NoError(t, err)
	require.ErrorContains(t, outbox.WriteSQL(t.Context(), db.Statement.ConnPool, outbox.Event{Topic: "beside"}), "in the transaction")
	keepOneUndoOne := func(ctx context.Context, g *gorm.DB) error {
		write := func(tx *gorm.DB, topic string) error {
			if err := tx.Model(&account{ID: 1}).Update("balance", gorm.Expr("balance + 1")).Error; err != nil {
				return err
			}
			return outbox.Writer{Schema: b.Schema}.WriteSQL(ctx, tx.Statement.ConnPool, outbox.Event{Topic: topic, Body: []byte{0, 255}})
		}
		err := g.Transaction(func(tx *gorm.DB) error { return write(tx, "kept") })
		_ = g.Transaction(func(tx *gorm.DB) error { return errors.Join(write(tx, "undone"), errors.New("undo")) })
		return err
	}

	require.NoError(t, keepOneUndoOne(t.Context(), db))
	b.handle(t, func(ctx context.Context, tx *sql.Tx, _ payment) error {
		return keepOneUndoOne(ctx, gormOn(ctx, db, tx)) // as savepoints
	}, 100, payments(10))

	require.Equal(t, 11, b.Int(t, "select sum(balance) from %s.accounts"))
	require.Equal(t, 11, b.Int(t, "select count(*) from %s.outbox"))
	require.Equal(t, 11, b.Int(t, `select count(distinct id) from %s.outbox where aggregatetype = 'kept' and payload = '\x00ff'`))
}

// A limit that docs/database-sql.md names: GORM keeps the statement for the next *sql.Tx.
func TestGORMSessionWithPrepareStmtFailsTheSecondTime(t *testing.T) {
	t.Parallel()
	ctx, pool := t.Context(), pgtest.Pool(t, pgtest.URL(t))
	t.Cleanup(pool.Close)
	db := openGORM(t, openSQL(t, pool))
	handle := func(tx pgx.Tx) error {
		return inbox.WithSQL(ctx, tx, func(tx *sql.Tx) error {
			return gormOn(ctx, db, tx).Session(&gorm.Session{PrepareStmt: true}).Exec("select 1").Error
		})
	}
	require.NoError(t, pgx.BeginFunc(ctx, pool, handle))
	require.ErrorContains(t, pgx.BeginFunc(ctx, pool, handle), "statement from different database")
}
