//go:build unix

package promises

import (
	"slices"
	"testing"
	"time"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestOrderPerKey(t *testing.T) {
	t.Parallel()
	runOnBothBrokers(t, "slow message", slowMessage)
	runOnBothBrokers(t, "failed message", failedMessage)
	runWithCalls(t, "failed message", failedMessage)
	runOnBothBrokers(t, "failed message in a batch", func(t *testing.T, f *fixture) {
		f.settings.MaxBatch = 5
		failedMessage(t, f)
	})
	runOnBothBrokers(t, "slow retry", slowRetry)
	runWithCalls(t, "slow retry", slowRetry)
	runOnBothBrokers(t, "permanent failure", permanentFailure)
	runOnBothBrokers(t, "handover", handover)
	runInStyle(t, "handover", plainStep, "RabbitMQ", handover)
	if testmain.Full() { // Local has no session that a broker could end
		runInStyle(t, "handover", typedCall, "RabbitMQ", handover)
		runInStyle(t, "handover", typedCall, "Kafka", handover)
		runInStyle(t, "commands", typedCall, "Local", commandsInOrder)
	}
	run(t, "commands", commandsInOrder)
}

// Alice's first payment is slow, and later ones fail once. Idle handlers take Bob's payment, but none of hers.
func slowMessage(_ *testing.T, f *fixture) {
	f.settings.Workers = 4
	payments := numbered(12)
	slow := f.always(hang, beforeHandler, payments[0])
	f.once(fail, inHandler, payments[3])
	f.once(deadlock, inHandler, payments[5])
	f.once(disconnect, atCommit, payments[7])
	f.send(payments...)
	f.start("billing")
	slow.await()
	f.send("bob paid")
	f.ledger.expect("bob paid")

	slow.end()
	f.ledger.expect(append([]string{"bob paid"}, payments...)...)
}

// Alice's first payment is set aside. Her later ones wait through a restart, and again when one of them fails.
func failedMessage(_ *testing.T, f *fixture) {
	f.settings.Workers = 4
	payments := numbered(12)
	slices.Reverse(payments) // the order must not come from the IDs
	firstBug := f.always(fail, inHandler, payments[0])
	secondBug := f.always(fail, atCommit, payments[2])
	f.send(payments[:4]...)
	worker := f.start("billing")
	f.awaitSetAside(payments[3])
	worker.Stop()

	f.start("billing")
	f.send(payments[4:8]...)
	f.send("bob paid")
	f.awaitSetAside(payments[7])
	f.ledger.expect("bob paid")

	firstBug.end()
	f.retryUntil("the third payment fails repeatedly", func() bool { return secondBug.hits() > 4 })
	f.ledger.expect("bob paid", payments[0], payments[1])

	retry := f.always(hang, inHandler, payments[7])
	secondBug.end()
	f.retryUntil("the last stored payment runs", func() bool { return retry.hits() > 0 })
	arrival := f.always(onlyCount, beforeHandler, payments[8])
	f.send(payments[8:]...)
	arrival.await()
	retry.end()
	f.ledger.expect(append([]string{"bob paid"}, payments...)...)
}

// A new message arrives during the retry of a failed one. The retry takes longer than a message can wait in memory.
func slowRetry(t *testing.T, f *fixture) {
	f.settings.Workers = 4
	bug := f.always(fail, inHandler, "alice paid")
	retry := f.always(hang, atCommit, "alice paid")
	f.send("alice paid")
	f.start("billing")
	f.awaitSetAside("alice paid")
	bug.end()
	f.retryUntil("the retry runs", func() bool { return retry.hits() > 0 })

	f.send("alice refunded")
	poll.Until(t, "the new message is settled", func() bool { return len(f.setAside()) > 1 || f.ledger.has("alice refunded") })
	retry.end()
	f.ledger.awaitCount(2)
	f.ledger.expect("alice paid", "alice refunded")
}

// A message that has no retry left blocks its key until an operator acts.
func permanentFailure(_ *testing.T, f *fixture) {
	bug := f.always(fail, inHandler, "alice paid")
	f.send("alice paid", "alice refunded")
	f.start("billing")
	f.exhaustRetries("alice paid")
	f.send("alice left", "bob paid")
	f.ledger.expect("bob paid")
	f.awaitSetAside("alice left")

	bug.end()
	f.retryAsOperator("alice paid")
	f.ledger.expect("bob paid", "alice paid", "alice refunded", "alice left")
}

// A worker loses its session in the middle of a backlog. Its handler still runs when the broker delivers the backlog again.
func handover(_ *testing.T, f *fixture) {
	f.settings.Workers = 4
	payments := numbered(12)
	slow := f.always(hang, inHandler, payments[2])
	f.send(payments[:8]...)
	f.start("billing")
	slow.await()

	redelivery := f.always(onlyCount, beforeHandler, payments[2])
	f.network.Cut()
	f.broker.endSessions()
	f.send(payments[8:]...)
	f.start("billing")
	redelivery.await()
	slow.end()
	f.ledger.expect(payments...)
}

// commands books the body of each command.
func commands(app *ackafter.App, s settings) error {
	app.Consume(s.consumer(app, app.Local("billing"), bookBody))
	return nil
}

// One worker is stopped in the handler of a command, and the next one is killed at the commit of another.
func commandsInOrder(_ *testing.T, f *fixture) {
	f.settings.Workers = 4
	f.settings.DrainTimeout = 100 * time.Millisecond
	payments := numbered(8)
	for _, payment := range payments {
		command := eventFor("payments", payment)
		command.Destination = "billing"
		f.writeEvent(command)
	}
	handler := f.always(hang, inHandler, payments[2])
	commit := f.always(hang, atCommit, payments[5])
	worker := f.start("commands")
	handler.await()
	worker.Stop()
	handler.abort()

	worker = f.start("commands")
	commit.await()
	f.kill(worker)
	commit.abort()
	f.start("commands")
	f.ledger.expect(payments...)
}
