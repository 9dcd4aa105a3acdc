package inbox_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/inbox/inboxtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestInboxContract(t *testing.T) {
	t.Parallel()
	inboxtest.Run(t, func(t *testing.T) inboxtest.Harness[pgx.Tx] {
		b := fixtureOn(t, pgtest.New(t), inbox.Config{})
		return inboxtest.Harness[pgx.Tx]{
			Inbox: b.Inbox,
			Write: func(ctx context.Context, tx pgx.Tx, name string) error {
				return inbox.ExecOne(ctx, tx, b.SQL("insert into %s.effects values ($1)"), name)
			},
			Effects: func(ctx context.Context) ([]string, error) {
				rows, _ := b.Query(ctx, b.SQL("select id from %s.effects"))
				return pgx.CollectRows(rows, pgx.RowTo[string])
			},
		}
	})
}
