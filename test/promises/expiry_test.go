//go:build unix

package promises

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestSafeExpiry(t *testing.T) {
	t.Parallel()
	runOnBothBrokers(t, "Keep is too short", keepIsTooShort)
	runWithCalls(t, "Keep is too short", keepIsTooShort)
	runOnBothBrokers(t, "a month passes", monthPasses)
}

// A deployment makes Keep far too short. Copies arrive after their records are deleted, also once Keep is corrected.
func keepIsTooShort(_ *testing.T, f *fixture) {
	f.send("alice paid", "bob paid", "carol paid")
	worker := f.start("billing")
	f.ledger.awaitCount(3)
	worker.Stop()

	f.settings.Keep = time.Second
	f.settings.CleanerInterval = 200 * time.Millisecond
	worker = f.start("billing")
	f.awaitEmpty("processed_messages")
	f.db.MustExec(f.t, "update %s.steps set released_until = null") // with this Keep, the mark of a call outlasts its record
	f.send("alice paid")
	f.expectLate("alice paid")
	worker.Stop()

	f.settings.Keep = 30 * day
	f.settings.MaxBatch = 5
	f.send("bob paid", "carol paid")
	f.start("billing")
	f.expectLate("bob paid")
	f.expectLate("carol paid")
	f.ledger.expectInAnyOrder("alice paid", "bob paid", "carol paid")
}

// Under a running worker, one record becomes a little older than Keep, and one stays a little younger.
func monthPasses(t *testing.T, f *fixture) {
	expired := f.message("alice paid")
	expired.Time = f.began.Add(-30*day - time.Minute)
	f.broker.send(expired)
	worker := f.start("billing")
	f.ledger.await("alice paid")
	worker.Stop()
	f.age(40*day, "horizons", "first_run")
	f.age(time.Hour+time.Minute, "processed_messages", "processed_at")

	f.settings.CleanerInterval = 200 * time.Millisecond
	f.start("billing")
	f.send("bob paid")
	f.ledger.await("bob paid")
	f.age(30*day-time.Hour, "processed_messages", "processed_at")
	poll.Until(t, "a record expires", func() bool { return f.count("processed_messages") < 2 })

	republished := f.message("alice paid") // as by an outbox, which moves an old time into a header
	republished.Headers = consumer.Headers{{Key: consumer.HeaderTime, Value: []byte(expired.Time.Format(time.RFC3339))}}
	f.broker.send(republished, f.message("bob paid"), f.message("bob refunded"))
	f.ledger.expect("alice paid", "bob paid", "bob refunded")
	f.expectLate("alice paid")
}

func (f *fixture) expectLate(body string) {
	f.t.Helper()
	late := f.awaitSetAside(body)
	require.Equal(f.t, consumer.ReasonLate, late.Reason)
	require.True(f.t, late.Permanent, "only an operator may run a late message")
}
