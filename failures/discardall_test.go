package failures_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
)

func (b *fixture) requireMoved(want int64) func(int64, error) {
	return func(n int64, err error) {
		b.t.Helper()
		require.NoError(b.t, err)
		require.Equal(b.t, want, n)
	}
}

func TestDiscardAllAndRestoreAllKeepMessagesWhole(t *testing.T) {
	b := newFixture(t, failures.Config{})
	b.fill(1200)
	b.setAside(subscriber, failure("whole", -1))
	before := b.lookup("whole").Message
	worker, err := b.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = worker.Rollback(b.ctx) }()
	_, err = worker.Exec(b.ctx, b.SQL("select from %s.failed_messages where message_id = 'm000007' for update"))
	require.NoError(t, err)

	b.requireMoved(0)(b.DiscardAll(b.ctx, failures.Filter{Messages: []failures.Match{}}, "nothing"))
	b.requireMoved(1200)(b.DiscardAll(b.ctx, failures.Filter{}, "all but the locked one"))
	require.Equal(t, failures.StateDiscarded, b.lookup("whole").State)
	b.requireMoved(60)(b.RestoreAll(b.ctx, failures.Filter{Subscriber: "s1", Pattern: "no *"}))
	b.requireMoved(1140)(b.RestoreAll(b.ctx, failures.Filter{}))
	after := b.lookup("whole")
	require.Equal(t, before, after.Message)
	require.Equal(t, []string{"restore", "discard"}, []string{after.Actions[0].Kind, after.Actions[1].Kind})
	b.requireDue(0)
}

// Guarantee: D3.
func TestRestoreAllAfterRecordsHaveExpired(t *testing.T) {
	b := newFixture(t, failures.Config{LockTimeout: time.Minute})
	b.setAside(subscriber, failure("expired", -1), failure("redelivered", -1), failure("concurrent", -1))
	b.requireMoved(3)(b.DiscardAll(b.ctx, failures.Filter{}, "test"))
	b.MustExec(t, "delete from %s.processed_messages")
	claim := b.SQL("insert into %s.processed_messages (subscriber_id, message_id) values ($1, $2)")
	b.MustExec(t, claim, subscriber, "redelivered")
	worker, err := b.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = worker.Rollback(b.ctx) }()
	_, err = worker.Exec(b.ctx, claim, subscriber, "concurrent")
	require.NoError(t, err)

	restored := make(chan error, 1)
	go func() {
		_, err := b.RestoreAll(b.ctx, failures.Filter{})
		restored <- err
	}()
	b.awaitWaiter()
	require.NoError(t, worker.Commit(b.ctx))
	require.NoError(t, <-restored)
	require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages"))
	require.Equal(t, consumer.ReasonLate, b.lookup("expired").Message.Reason)
}

func TestSignaturesKeepCodesAndStepNames(t *testing.T) {
	b := newFixture(t, failures.Config{})
	var want []string
	for text, pattern := range map[string]string{
		"order 401: status 429":                           "order *: status 429",
		"order 18: status 0":                              "order *: status *",
		"order 17: status 503":                            "order *: status 503",
		"order 404 has status 40412":                      "order * has status *",
		`Post "https://x/1": 401 Unauthorized`:            "Post *: 401 Unauthorized",
		"api: StatusCode: 429, request 7f":                "api: StatusCode: 429, request *",
		"HTTP/1.1 502.":                                   "HTTP/1.1 502.",
		`{"status":402}`:                                  `{"status":402}`,
		"ERROR: process 12 (SQLSTATE 40P01)":              "ERROR: process * (SQLSTATE 40P01)",
		`steps: "charge-card" of "billing" "m-1": no`:     `steps: "charge-card" of * *: no`,
		`steps: "reserve-item/a17" of "billing" "m-1": x`: `steps: "reserve-item/*" of * *: x`,
	} {
		b.setAside(subscriber, failedWith(fmt.Sprint(len(want)), text))
		want = append(want, pattern)
	}
	for range 2 { // stored by the trigger, then computed
		groups, err := b.Groups(b.ctx, failures.Filter{})
		require.NoError(t, err)
		var got []string
		for _, g := range groups {
			got = append(got, g.Signature)
			done, err := b.RetryAll(b.ctx, g.Filter(), failures.RetryOptions{DryRun: true})
			require.NoError(t, err)
			require.EqualValues(t, 1, done.Messages, g.Signature)
		}
		require.ElementsMatch(t, want, got)
		b.MustExec(t, "update %s.failed_messages set error_pattern = null, error_signature = null")
	}
}
