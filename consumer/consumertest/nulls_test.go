package consumertest_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
)

func TestNullsAreNotComparedWithoutStrict(t *testing.T) {
	c := lastCard("")
	consumertest.WithKey("first", c.Messages[0]) // so that it races the second message
	c.Strict = false
	race(t, c)
}

func TestNullsOfAListedColumnAreNotCompared(t *testing.T) {
	c := lastParcel("")
	c.Ignore = []string{"shipment.completed_at"}
	race(t, c)
}

// Both serial orders update the row. In a race, both handlers insert it instead.
func TestNullsOfUpdatedAtAreNotCompared(t *testing.T) {
	race(t, readThenWrite("create table visitors (id int primary key, updated_at timestamptz)", "select count(*) from visitors",
		"insert into visitors values ($2) on conflict (id) do update set updated_at = now() where $1 > 0", 7, 7))
}

// lostTime returns a strict Case whose handler sets only a time, and skips that in a retry.
func lostTime() consumertest.Case {
	c := plain("create table invoices (cents int, paid_at timestamptz); insert into invoices values (10), (5)",
		func(ctx context.Context, tx pgx.Tx, p payment) error {
			if consumer.MessageFrom(ctx).Attempt > 1 {
				return nil
			}
			return inbox.ExecOne(ctx, tx, "update invoices set paid_at = now() where cents = $1", p.Cents)
		})
	c.Strict = true
	return c
}
