package calls

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/steps"
)

var errTimeout = errors.New("504 Gateway Timeout")

// attempt is what a handler does before it books its message.
type attempt func(context.Context, *steps.Store) error

// calls is an attempt whose step ends with outcome.
func calls(name string, outcome error, options ...steps.Option) attempt {
	return func(ctx context.Context, store *steps.Store) error {
		call := func(context.Context, string) (string, error) { return "receipt", outcome }
		_, err := steps.Do(ctx, store.FromContext(ctx), name, call, options...)
		return err
	}
}

// callsInAnotherScope has a step with the name of the others, but with another key.
func callsInAnotherScope(ctx context.Context, store *steps.Store) error {
	_, err := steps.Do(ctx, store.Of(subscriber, "another order"), "payout", func(context.Context, string) (string, error) { return "receipt", nil })
	return err
}

func undoes(ctx context.Context, store *steps.Store) error {
	return steps.Undo(ctx, store.FromContext(ctx), "payout", func(context.Context, string, string) error { return nil })
}

func skips(context.Context, *steps.Store) error { return nil }

// retryPaths let the next attempt run from memory, or from failed_messages.
var retryPaths = map[string]func(error) error{
	"immediate": func(err error) error { return consumer.RetryAfter(0, err) },
	"stored":    func(err error) error { return consumer.Postpone(time.Millisecond, time.Hour, err) },
}

// runAttempts handles one message, whose attempts all fail except the last. It returns the error with which the message is
// set aside, or "" after its commit.
func (f *fixture) runAttempts(retry func(error) error, attempts []attempt, changes ...func(*config)) string {
	r := f.newReplica()
	var next atomic.Int32
	r.start(func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
		n := min(int(next.Add(1)), len(attempts))
		err := attempts[n-1](ctx, r.steps)
		if n < len(attempts) {
			return retry(fmt.Errorf("attempt %d fails after its step has returned %v", n, err))
		}
		return errors.Join(err, f.book(ctx, tx, "last"))
	}, changes...)
	r.send("a")
	return f.awaitStop()
}

func (f *fixture) awaitStop() string {
	poll.Until(f.t, "the message commits or stops", func() bool {
		return f.count("bookings")+f.count("failed_messages where next_attempt_at is null") > 0
	})
	return f.text("select coalesce(max(error), '') from %s.failed_messages")
}

// Guarantee: S20.
func TestLaterAttemptMustReachEarlierCalls(t *testing.T) {
	t.Parallel()
	independent := steps.Independent()
	for name, c := range map[string]struct {
		attempts []attempt
		stops    bool
	}{
		"unknown outcome":     {[]attempt{calls("payout", errTimeout), skips}, true},
		"unbooked result":     {[]attempt{calls("payout", nil), skips}, true},
		"another branch":      {[]attempt{calls("payout", errTimeout), calls("voucher", nil)}, true},
		"another scope":       {[]attempt{calls("payout", errTimeout), callsInAnotherScope}, true},
		"Independent removed": {[]attempt{calls("payout", errTimeout, independent), calls("payout", errTimeout), skips}, true},
		"repeated":            {[]attempt{calls("payout", errTimeout), calls("payout", nil)}, false},
		"undone":              {[]attempt{calls("payout", nil), undoes}, false},
		"refused":             {[]attempt{calls("payout", steps.Refuse(errTimeout)), skips}, false},
		"not sent":            {[]attempt{calls("payout", steps.NotSent(errTimeout)), skips}, false},
		"Independent":         {[]attempt{calls("payout", errTimeout, independent), skips}, false},
		"Independent added":   {[]attempt{calls("payout", nil), calls("payout", nil, independent), skips}, false},
	} {
		for path, retry := range retryPaths {
			t.Run(name+"/"+path, func(t *testing.T) {
				t.Parallel()
				f := newFixture(t)
				stopped := f.runAttempts(retry, c.attempts, withoutSetting)
				if !c.stops {
					require.Empty(t, stopped)
					return
				}
				require.Contains(t, stopped, `without the steps ["payout"]`)
				require.Contains(t, stopped, "steps.Independent()")
				require.Zero(t, f.count("bookings"))
			})
		}
	}
}

// Guarantee: S20.
func TestLaterAttemptMustReachAReleasedCall(t *testing.T) {
	t.Parallel()
	stopped := newFixture(t).runAttempts(retryPaths["immediate"], []attempt{calls("payout", errTimeout), skips})
	require.Contains(t, stopped, `without the steps ["payout"]`)
}

// Guarantee: S20.
func TestRetryCannotGiveUpOnASerializableDatabase(t *testing.T) {
	t.Parallel()
	url := exampletest.Database(t, pgtest.URL(t))
	pgtest.On(t, url).MustExec(t, `do $$ begin
		execute 'alter database ' || quote_ident(current_database()) || ' set default_transaction_isolation = serializable'; end $$`)
	for path, retry := range retryPaths {
		f := newFixtureOn(t, pgtest.On(t, url))
		require.Equal(t, "serializable", f.text("show transaction_isolation"))
		require.Contains(t, f.runAttempts(retry, []attempt{calls("payout", errTimeout), skips}, withoutSetting), `["payout"]`, path)

		f = newFixtureOn(t, pgtest.On(t, url))
		require.Empty(t, f.runAttempts(retry, []attempt{calls("payout", errTimeout), calls("payout", nil)}, withoutSetting), path)
	}
}

// The second replica has started before the consumer's first call, and has run no step itself.
//
// Guarantee: S20.
func TestRedeliveryMustReachTheFirstCallOfItsConsumer(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	other := f.newReplica()
	other.start(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "first" {
			return nil
		}
		return f.book(ctx, tx, "refund")
	}, withoutSetting, func(c *config) {
		c.MessageID = func(m *consumer.Message) (string, error) {
			m.Redelivered = m.ID == "a" // as if both replicas had one broker
			return m.ID, nil
		}
	})
	other.send("first")
	other.awaitSettled()
	r := f.newReplica()
	r.start(func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
		return errors.Join(calls("payout", errTimeout)(ctx, r.steps), consumer.ErrOutage) // keeps the message unacknowledged
	}, withoutSetting)
	r.send("a")
	poll.Equal(t, "the failed calls", 1, func() int { return f.count("steps where error is not null") })
	require.NoError(t, r.stop())

	other.send("a")
	require.Contains(t, f.awaitStop(), `without the steps ["payout"]`)
}

// Guarantee: S20.
func TestRenamedCallStopsBeforeItsSecondCharge(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	r := f.newReplica()
	charge := func(context.Context, string, int) (struct{}, error) {
		f.calls.Add(1)
		return struct{}{}, errTimeout
	}
	r.start(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		call := command.Call[int, struct{}]{Step: fmt.Sprint("charge-v", m.Attempt), Do: charge, Options: []steps.Option{steps.KeyLifetime(time.Hour)}}
		return call.Handler(r.steps).Handle(ctx, tx, m)
	}, func(c *config) { c.RetryLater = []time.Duration{} })
	r.source.Publish(&consumer.Message{ID: "a", Body: []byte("250")})
	require.Contains(t, f.awaitStop(), "set command.Call.Step to its old name")
	require.EqualValues(t, 1, f.calls.Load())
}

// The retry gets the stored result of the outer step, so it cannot reach the inner one.
//
// Guarantee: S20.
func TestOuterStepStandsForTheStepsOfItsFunction(t *testing.T) {
	t.Parallel()
	nested := func(ctx context.Context, store *steps.Store) error {
		_, err := steps.Do(ctx, store.FromContext(ctx), "payout", func(ctx context.Context, _ string) (string, error) {
			return "receipt", calls("create-customer", nil)(ctx, store)
		})
		return err
	}
	for path, retry := range retryPaths {
		require.Empty(t, newFixture(t).runAttempts(retry, []attempt{nested, nested}), path)
		require.Contains(t, newFixture(t).runAttempts(retry, []attempt{nested, skips}), `["payout"]`, path)
	}
}
