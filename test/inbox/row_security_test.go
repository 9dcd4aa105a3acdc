package inbox_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

func TestRowSecurityThatHidesFailuresPausesTheWorker(t *testing.T) {
	for name, change := range map[string]string{
		"a filter":              "alter policy s on %s.failed_messages using (message_id <> 'stored')",
		"no policy for reads":   "drop policy s on %s.failed_messages",
		"no policy for updates": "drop policy u on %s.failed_messages",
	} {
		t.Run(name, func(t *testing.T) {
			b := newRunnerFixture(t)
			worker := b.asWorkerWithPolicies()
			b.setAside(failure(sample("stored"), time.Hour))
			b.MustExec(t, change)
			require.ErrorContains(t, worker.Check(b.ctx, plan), "row-level security hides")
			_, err := worker.Process(b.ctx, subscriber, numbered(1), b.record)
			require.ErrorIs(t, err, consumer.ErrOutage)

			b.MustExec(t, "create policy everything on %s.failed_messages using (true)")
			_, err = worker.Process(b.ctx, subscriber, numbered(1), b.record)
			require.NoError(t, err)
		})
	}
}

func TestRowSecurityEnabledUnderARunningWorker(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.Inbox = b.asWorkerWithPolicies()
	b.cfg.Probe = consumer.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}
	b.setAside(failure(sample("stored"), time.Hour))
	runner, err := consumer.New(b.cfg)
	require.NoError(t, err)
	b.run(runner)
	b.publish(numbered(3)...)

	b.MustExec(t, "drop policy s on %s.failed_messages")
	require.Eventually(t, func() bool { return strings.Contains(runner.Health().Reason, "row-level security") }, waitTimeout, tick)

	b.MustExec(t, "create policy everything on %s.failed_messages using (true); update %s.failed_messages set next_attempt_at = now()")
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.effects") == 4 && runner.Health().OK() }, waitTimeout, tick)
}

func TestRowSecurityMayHideOtherSubscribers(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	worker := b.asWorkerWithPolicies()
	b.setAside(failure(sample("own"), time.Hour))
	_, err := b.SetAside(b.ctx, "other", failure(sample("foreign"), time.Hour))
	require.NoError(t, err)
	b.MustExec(t, "alter policy s on %s.failed_messages using (subscriber_id = '"+subscriber+"'); analyze %s.failed_messages")

	require.NoError(t, worker.Check(b.ctx, plan))

	_, err = worker.SetAside(b.ctx, "other", failure(sample("invisible"), 0))
	require.ErrorIs(t, err, consumer.ErrRefused, "the message must stay with the broker")
}
