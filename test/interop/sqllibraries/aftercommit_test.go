package sqllibraries

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"gorm.io/gorm"

	"github.com/ackafter/ackafter/inbox"
)

func TestAfterCommitFollowsNestedTransactionsOfGORM(t *testing.T) {
	t.Parallel()
	for _, maxBatch := range []int{1, 100} {
		t.Run(fmt.Sprint(maxBatch), func(t *testing.T) {
			t.Parallel()
			b := newBank(t)
			orm := lend(t, openGORM(t, openSQL(t, b.pool)))
			errUndo := errors.New("undo")
			var cached int64
			add := func(g *gorm.DB, p payment, cents int64) error {
				if err := g.Model(&account{ID: p.Account}).Update("balance", gorm.Expr("balance + ?", cents)).Error; err != nil {
					return err
				}
				return inbox.AfterCommit(g.Statement.Context, func(context.Context) { cached += cents }) // as in a hook of a model
			}
			b.handle(t, inGORM(orm, func(_ context.Context, g *gorm.DB, p payment) error {
				return g.Transaction(func(g *gorm.DB) error {
					assert.NoError(t, add(g, p, 1))
					assert.ErrorIs(t, g.Transaction(func(g *gorm.DB) error {
						assert.NoError(t, g.Transaction(func(g *gorm.DB) error { return add(g, p, 100) }))
						return errUndo
					}), errUndo)
					return g.Transaction(func(g *gorm.DB) error { return add(g, p, 10_000) })
				})
			}), maxBatch, payments(20))
			require.Equal(t, 20*10_001, b.Int(t, "select sum(balance) from %s.accounts"))
			require.EqualValues(t, 20*10_001, cached)
		})
	}
}
