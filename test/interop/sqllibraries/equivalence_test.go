package sqllibraries

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"gorm.io/gorm"

	"github.com/ackafter/ackafter/internal/dev/testutil/equivalence"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// journalEntry refuses the entry "1" after its row was inserted.
type journalEntry struct{ Payment, Entry string }

func (journalEntry) TableName() string { return "journal" }

func (e *journalEntry) AfterCreate(*gorm.DB) error {
	if e.Entry == "1" {
		return errors.New("refused")
	}
	return nil
}

// This extends test/equivalence, whose module lacks GORM.
func TestGORMGivesTheSameResultInEveryMode(t *testing.T) {
	t.Parallel()
	pool := pgtest.Pool(t, pgtest.URL(t))
	t.Cleanup(pool.Close)
	orm := lend(t, openGORM(t, openSQL(t, pool)))
	add := func(id, cents int) func(*gorm.DB) error {
		return func(g *gorm.DB) error {
			return g.Model(&account{}).Where("id = ?", id).Update("balance", gorm.Expr("balance + ?", cents)).Error
		}
	}
	// nested rejects a payment after any error of its nested transaction.
	nested := func(change func(equivalence.Call) func(*gorm.DB) error) func(context.Context, equivalence.Call) error {
		return func(ctx context.Context, c equivalence.Call) error {
			if err := c.ReachFees(ctx); err != nil {
				return err
			}
			return orm.Run(ctx, c.Tx, func(g *gorm.DB) error {
				rejected := g.Transaction(change(c)) != nil
				return g.Table("journal").Create(map[string]any{"payment": c.ID(), "entry": fmt.Sprint("rejected: ", rejected)}).Error
			})
		}
	}
	for _, c := range []equivalence.Case{
		{Name: "an overdraft", Handle: nested(func(c equivalence.Call) func(*gorm.DB) error { return add(c.Account, -40) })},
		{Name: "a hook refuses a row", Handle: func(ctx context.Context, c equivalence.Call) error {
			return orm.Run(ctx, c.Tx, func(g *gorm.DB) error {
				err := g.Create(&journalEntry{Payment: c.ID(), Entry: fmt.Sprint(c.Account % 2)}).Error
				return g.Create(&journalEntry{Payment: c.ID(), Entry: fmt.Sprint("refused: ", err != nil)}).Error
			})
		}},
		{Name: "a busy row", BusyFees: true, Handle: nested(func(equivalence.Call) func(*gorm.DB) error { return add(equivalence.FeeAccount, 1) })},
	} {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			equivalence.Run(t, c)
		})
	}
}
