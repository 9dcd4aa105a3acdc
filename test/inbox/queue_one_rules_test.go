package inbox_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
)

const (
	creditSQL  = "update %s.accounts set balance = balance + 1 where id = $1"
	notifyRule = "create rule announce as on update to %s.accounts do also notify accounts"
)

// queueOne handles a new message, whose handler records an effect and then queues statement for the commit.
func (b *fixture) queueOne(statement, account string) error {
	_, err := b.process(func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
		if err := b.record(ctx, tx, ms); err != nil {
			return err
		}
		if err := inbox.QueueOne(tx, b.SQL(statement), account); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, time.Hour) // only a handler with a deadline defers its statements
		defer cancel()
		return txguard.ControlOf(tx).Flush(ctx, nil)
	}, message(rand.Text(), ""))
	return err
}

func (b *fixture) requireCredits(n int) {
	b.t.Helper()
	b.requireEffects(n)
	require.Equal(b.t, n, b.Int(b.t, "select sum(balance) from %s.accounts"))
}

func TestQueueOneCountsRowsDespiteRules(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ rule, statement string }{
		"also":        {notifyRule, creditSQL},
		"conditional": {"create rule frozen as on update to %s.accounts where old.balance < 0 do instead nothing", creditSQL},
		"view": {`create view %s.credits as select ''::text as id;
create rule credit as on update to %s.credits do instead update %s.accounts set balance = balance + 1 where id = new.id`,
			"update %s.credits set id = $1"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, inbox.Config{})
			b.MustExec(t, namedAccounts+";"+c.rule)
			roundTrips, _ := b.countTraffic()
			require.NoError(t, b.queueOne(c.statement, "one"))
			require.ErrorIs(t, b.queueOne(c.statement, "none"), pgx.ErrNoRows)
			require.ErrorIs(t, b.queueOne(c.statement, "two"), pgx.ErrTooManyRows)
			roundTrips.Store(0)
			require.NoError(t, b.queueOne(c.statement, "one"))
			require.EqualValues(t, 4, roundTrips.Load(), "the claim, the effect, the statement and the commit")
			b.requireCredits(2)
		})
	}
}

func TestQueueOneUsesNoAttemptForANewRule(t *testing.T) {
	t.Parallel()
	for _, maxBatch := range []int{1, 4} {
		t.Run(fmt.Sprint(maxBatch), func(t *testing.T) {
			b := newRunnerFixture(t)
			b.MustExec(t, namedAccounts)
			b.handle = func(_ context.Context, tx pgx.Tx, _ *consumer.Message) error {
				return inbox.QueueOne(tx, b.SQL(creditSQL), "one")
			}
			b.cfg.MaxBatch = maxBatch
			b.cfg.Workers = 3
			b.cfg.Attempts = 1
			b.cfg.RetryLater = []time.Duration{}
			b.start()
			ms := numbered(40)
			b.publish(ms[:20]...)
			b.MustExec(t, notifyRule)
			b.publish(ms[20:]...)
			b.requireCredits(40)
		})
	}
}

// After a failure, the connection prepares the statement again, and only then meets the rule.
func TestQueueOneMeetsANewRuleAfterAFailure(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, namedAccounts)
	require.ErrorIs(t, b.queueOne(creditSQL, "none"), pgx.ErrNoRows)
	b.MustExec(t, notifyRule)
	require.ErrorIs(t, b.queueOne(creditSQL, "one"), consumer.ErrContention)
	require.NoError(t, b.queueOne(creditSQL, "one"))
	b.requireCredits(1)
}

// failToPrepare handles a message while a migration locks the accounts.
func (b *fixture) failToPrepare() {
	b.t.Helper()
	migration, err := b.Pool.Begin(b.ctx)
	require.NoError(b.t, err)
	defer func() { _ = migration.Rollback(b.ctx) }()
	_, err = migration.Exec(b.ctx, b.SQL("lock table %s.accounts"))
	require.NoError(b.t, err)
	require.ErrorIs(b.t, b.queueOne(creditSQL, "one"), consumer.ErrContention)
}

func TestQueueOneGoesWithTheCommitAfterALock(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, namedAccounts)
	roundTrips, _ := b.countTraffic()
	b.failToPrepare()
	require.NoError(t, b.queueOne(creditSQL, "one"))
	roundTrips.Store(0)
	require.NoError(t, b.queueOne(creditSQL, "one"))
	require.EqualValues(t, 3, roundTrips.Load(), "the claim, the effect and the commit")
	b.requireCredits(2)
}

func TestQueueOneFindsARuleAfterALock(t *testing.T) {
	requireRuleFollowsALock(newFixture(t, inbox.Config{}))
}

func requireRuleFollowsALock(b *fixture) {
	b.MustExec(b.t, namedAccounts+";"+notifyRule)
	b.Inbox = b.inboxOn(b.Pool.Config(), inbox.Config{LockTimeout: 200 * time.Millisecond}) // so that all messages use one connection
	b.failToPrepare()
	for range 3 {
		require.NoError(b.t, b.queueOne(creditSQL, "one"))
	}
	require.ErrorIs(b.t, b.queueOne(creditSQL, "none"), pgx.ErrNoRows)
	b.requireCredits(3)
}

func TestQueueOneReportsTheSyntaxErrorOfItsOwnStatement(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, namedAccounts)
	err := b.queueOne(creditSQL+" and", "one")
	require.ErrorContains(t, err, "syntax error at end of input")
	require.NotErrorIs(t, err, consumer.ErrContention)
	b.requireCredits(0)
}
