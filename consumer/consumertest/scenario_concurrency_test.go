package consumertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// race runs c in parallel, with the fault two_messages_at_once.
func race(t *testing.T, c consumertest.Case) {
	t.Parallel()
	c.DatabaseURL = pgtest.URL(t)
	c.Except = append(c.Except, consumertest.AllBut("two_messages_at_once")...)
	consumertest.Run(t, c)
}

// withBusinessID returns a strict Case whose handler skips a known payment, and adds any other to the balance that it has read.
func withBusinessID(readSQL string) consumertest.Case {
	c := plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
		tag, err := tx.Exec(ctx, "insert into ledger values ('p' || $2::int, $1, $2) on conflict do nothing", p.Account, p.Cents)
		if err != nil || tag.RowsAffected() == 0 {
			return err
		}
		var balance int
		if err := tx.QueryRow(ctx, readSQL).Scan(&balance); err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, "update accounts set balance = $1", balance+p.Cents)
	})
	c.Strict = true
	return c
}

func TestRaceAcceptsALockedRead(t *testing.T) {
	race(t, withBusinessID("select balance from accounts for update"))
}

const tryLockSQL = "select balance from accounts where pg_try_advisory_xact_lock(tableoid::int8)"

func TestRaceAcceptsAHandlerThatDoesNotWaitForItsLock(t *testing.T) {
	race(t, withBusinessID(tryLockSQL))
}

// Serial runs precede the retry. With a slow Migrate, they take longer than the timeout of the race.
func TestRetryAfterARaceHasItsOwnTimeout(t *testing.T) {
	var previous time.Time
	c := withBusinessID(tryLockSQL)
	c.State = func(ctx context.Context, pool *pgxpool.Pool) ([]string, error) {
		deadline, _ := ctx.Deadline()
		assert.False(t, deadline.Before(previous), "another run has used the time of this one")
		previous = deadline
		rows, _ := pool.Query(ctx, "select balance::text from accounts")
		return pgx.CollectRows(rows, pgx.RowTo[string])
	}
	race(t, c)
}

func TestRaceAcceptsAStaleValueWithoutStrict(t *testing.T) {
	c := withBusinessID("select balance from accounts")
	c.Strict = false
	race(t, c)
}

func TestRaceAcceptsAStaleValueThatIsIgnored(t *testing.T) {
	c := withBusinessID("select balance from accounts")
	c.Ignore = []string{"accounts.balance"}
	race(t, c)
}

// upsert returns a Case in which only a race updates a row, and so writes a time and a UUID.
func upsert(balanceSQL string) consumertest.Case {
	const setup = "create table accounts (id text primary key, balance int, updated_at timestamptz, revision uuid)"
	c := plain(setup, func(ctx context.Context, tx pgx.Tx, p payment) error {
		return inbox.ExecOne(ctx, tx, `insert into accounts values ($1, $2) on conflict (id) do update
set updated_at = now(), revision = gen_random_uuid(), balance = $2 + `+balanceSQL, p.Account, p.Cents)
	})
	c.Messages = consumertest.JSON(payment{"a", 10}, payment{"b", 5})
	return c
}

func TestRaceAcceptsAnUpsertThatSetsUpdatedAt(t *testing.T) { race(t, upsert("accounts.balance")) }

// The first handler pauses after its read, so the second one finishes first.
func TestRaceAcceptsTheOutcomeOfTheReverseOrder(t *testing.T) {
	c := plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
		var account string
		if err := tx.QueryRow(ctx, "select id from accounts").Scan(&account); err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, `with credited as (update accounts set balance = balance + $2 where id = $1 returning balance)
insert into ledger select 'balance ' || balance, $1, $2 from credited`, account, p.Cents)
	})
	c.Strict = true
	race(t, c)
}

func TestRaceAcceptsAMessageThatNeedsThePreviousOne(t *testing.T) {
	t.Parallel()
	for name, tooEarly := range map[string]func(error) error{
		"fails":     func(err error) error { return err },
		"postpones": func(err error) error { return consumer.Postpone(time.Millisecond, time.Hour, err) },
	} {
		t.Run(name, func(t *testing.T) {
			c := needsAccount(tooEarly)
			c.Except = []string{"reordered_across_keys"}
			race(t, c)
		})
	}
}

// needsAccount returns a strict Case whose second message needs the account that the first one opens.
func needsAccount(tooEarly func(error) error) consumertest.Case {
	c := plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
		if p.Cents == 0 {
			return inbox.ExecOne(ctx, tx, "insert into accounts values ($1, 0)", p.Account)
		}
		tag, err := tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
		if err == nil && tag.RowsAffected() == 0 {
			return tooEarly(pgx.ErrNoRows)
		}
		return err
	})
	c.Messages = consumertest.JSON(payment{"b", 0}, payment{"b", 5})
	c.Strict = true
	return c
}
