//go:build unix

package promises

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
)

func TestOneEffectPerMessage(t *testing.T) {
	t.Parallel()
	runOnBothBrokers(t, "killed after the commit", killedAfterCommit)
	runWithCalls(t, "killed after the commit", killedAfterCommit)
	runOnBothBrokers(t, "unconfirmed commit", unconfirmedCommit)
	runOnBothBrokers(t, "concurrent copy", concurrentCopy)
	runWithCalls(t, "concurrent copy", concurrentCopy)
	runOnBothBrokers(t, "copies of a failed message", copiesOfFailedMessage)
	runOnBothBrokers(t, "copies in a batch", copiesInBatch)
}

// billing books the body of each message.
func billing(app *ackafter.App, s settings) error { return s.consume(app, bookBody) }

func bookBody(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	return book(ctx, tx, string(m.Body))
}

// A worker is killed between its commit and its acknowledgement, and the producer also resends the message.
func killedAfterCommit(_ *testing.T, f *fixture) {
	handler := f.always(hang, inHandler, "alice paid")
	f.send("alice paid")
	worker := f.start("billing")
	handler.await()

	f.network.Drop(faultproxy.Request) // no acknowledgement reaches the broker
	handler.end()
	f.ledger.await("alice paid")
	f.kill(worker)
	f.network.Cut()
	f.network.Resume()

	f.send("alice paid", "alice refunded")
	f.start("billing")
	f.ledger.expect("alice paid", "alice refunded")
}

// A commit succeeds, but the worker never gets PostgreSQL's response.
func unconfirmedCommit(_ *testing.T, f *fixture) {
	database := f.useDatabaseProxy()
	commit := f.always(hang, atCommit, "alice paid")
	f.send("alice paid", "alice refunded")
	f.start("billing")
	f.loseResponse(database, commit, "alice paid")
	f.ledger.expect("alice paid", "alice refunded")
}

// A copy arrives while the original is in its handler. It has another key, so only the database can stop it.
func concurrentCopy(_ *testing.T, f *fixture) {
	f.settings.Workers = 4
	handler := f.always(hang, inHandler, "alice paid")
	f.send("alice paid")
	f.start("billing")
	handler.await()

	claim := f.always(onlyCount, beforeHandler, "alice paid")
	duplicate := f.message("alice paid")
	duplicate.Key = []byte("bob")
	f.broker.send(duplicate, f.message("bob paid"))
	claim.await()
	handler.end()
	f.ledger.expect("alice paid", "bob paid")
}

// Copies arrive before and after the retry of a failed message, for which two replicas compete. The last has another body.
func copiesOfFailedMessage(t *testing.T, f *fixture) {
	bug := f.always(fail, atCommit, "alice paid")
	f.send("alice paid", "alice paid", "alice refunded")
	f.start("billing")
	f.awaitSetAside("alice refunded")

	f.start("billing")
	bug.end()
	f.finishRetries()

	changed := f.message("alice paid")
	changed.Body = []byte("alice paid more")
	f.broker.send(f.message("alice paid"), f.message("alice refunded"), f.message("alice left"), changed)
	require.Equal(t, consumer.ReasonMismatch, f.awaitSetAside("alice paid more").Reason)
	f.ledger.expect("alice paid", "alice refunded", "alice left")
}

// Batches mix new messages with copies. One fails in a handler, and one at its commit.
func copiesInBatch(_ *testing.T, f *fixture) {
	f.settings.MaxBatch = 8
	payments := numbered(30)
	f.once(fail, inHandler, payments[20])
	f.once(fail, atCommit, payments[25])
	var backlog []string
	for i, payment := range payments {
		backlog = append(backlog, payments[i/2], payment, payment)
	}
	f.start("billing")
	f.send(backlog...)
	f.ledger.expect(payments...)
}
