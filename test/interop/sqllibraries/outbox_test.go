package sqllibraries

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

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
	b.handle(t, inGORM(lend(t, db), func(ctx context.Context, g *gorm.DB, _ payment) error {
		return keepOneUndoOne(ctx, g) // as savepoints
	}), 100, payments(10))

	require.Equal(t, 11, b.Int(t, "select sum(balance) from %s.accounts"))
	require.Equal(t, 11, b.Int(t, "select count(*) from %s.outbox"))
	require.Equal(t, 11, b.Int(t, `select count(distinct id) from %s.outbox where aggregatetype = 'kept' and payload = '\x00ff'`))
}
