//go:build unix

package promises

import (
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestEventsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	runOnBothBrokers(t, "killed while publishing", killedWhilePublishing)
	runOnBothBrokers(t, "two replicas", twoPublishers)
	runOnBothBrokers(t, "failed event", failedEvent)
	runOnBothBrokers(t, "rejected event", rejectedEvent)
	runOnBothBrokers(t, "LockKeys", lockedKeys)
	runWithCalls(t, "events of handlers", eventsOfHandlersKeepTheirOrder)
}

// Handlers write the events of one key. One fails at its commit, and a worker is killed in the handler of another.
func eventsOfHandlersKeepTheirOrder(t *testing.T, f *fixture) {
	invoices := f.broker.sibling()
	invoices.create()
	f.settings.OutputTopic = invoices.name()
	f.settings.Workers = 4
	payments := numbered(6)
	f.once(fail, atCommit, payments[1])
	handler := f.once(hang, inHandler, payments[3])
	f.send(payments...)
	worker := f.start("invoicing")
	handler.await()
	f.kill(worker)
	handler.abort()

	f.start("invoicing")
	f.ledger.expect(payments...)
	f.awaitEmpty("outbox")
	var expected []string
	for _, payment := range payments {
		expected = append(expected, payment+": invoice", payment+": receipt")
	}
	require.Equal(t, expected, f.received(invoices))
}

// Concurrent writers lock a common row, and a worker is killed while it publishes their events.
func killedWhilePublishing(t *testing.T, f *fixture) {
	payments := numbered(12)
	f.db.MustExec(t, "create table %s.account as select 0 as version")
	change := func(tx pgx.Tx) error {
		var version int
		err := tx.QueryRow(t.Context(), f.db.SQL("update %s.account set version = version + 1 returning version")).Scan(&version)
		if err != nil {
			return err
		}
		return f.outbox.Write(t.Context(), tx, eventFor(f.broker.name(), payments[version-1]))
	}
	var writers sync.WaitGroup
	for range payments {
		writers.Go(func() { assert.NoError(t, pgx.BeginFunc(t.Context(), f.db, change)) })
	}
	writers.Wait()

	inTransit := f.network.StallBefore(faultproxy.Request, payments[2])
	worker := f.start("publishing")
	receive(t, "the third event", inTransit.Sprung())
	f.kill(worker)
	f.network.Cut()
	f.network.Resume()

	f.start("publishing")
	f.awaitEmpty("outbox")
	require.Equal(t, payments, f.received(f.broker))
}

// Two replicas publish a backlog in small batches, while connections to the broker and the database break.
func twoPublishers(t *testing.T, f *fixture) {
	f.settings.MaxBatch = 3
	payments := numbered(30)
	inTransit := f.network.StallBefore(faultproxy.Request, payments[1])
	f.network.CutBefore(faultproxy.Request, payments[13])
	f.once(disconnect, deletingEvent, "alice")
	f.write(f.broker, payments[:20]...)
	f.start("publishing")
	receive(t, "the second event", inTransit.Sprung())

	f.start("publishing")
	f.write(f.broker, payments[20:]...)
	f.network.Cut()
	f.network.Resume()
	f.awaitEmpty("outbox")
	require.Equal(t, payments, f.received(f.broker))
}

// Events fail because their topic is missing. Once it exists, later ones still wait for the retry, also in a new worker.
func failedEvent(t *testing.T, f *fixture) {
	payments := numbered(8)
	missing := f.broker.sibling()
	f.write(missing, payments[:4]...)
	worker := f.start("publishing")
	f.awaitEmpty("outbox")
	f.retryUntil("a retry fails", func() bool { return f.db.Int(t, "select max(attempts) from %s.failed_messages") > 1 })
	worker.Stop()

	missing.create()
	f.write(missing, payments[4:]...)
	f.start("publishing")
	f.awaitEmpty("outbox")
	f.finishRetries()
	require.Equal(t, payments, f.received(missing))
}

// The broker rejects an event for the size of a header. The next one waits until an operator has removed that header.
func rejectedEvent(t *testing.T, f *fixture) {
	limited := f.broker.sibling()
	limited.create()
	large := eventFor(limited.name(), "alice sent a file")
	large.Headers = consumer.Headers{{Key: "file", Value: make([]byte, 256<<10)}}
	f.writeEvent(large)
	f.write(limited, "alice left")
	f.start("publishing")
	f.awaitEmpty("outbox")
	f.retryUntil("a retry fails", func() bool { return f.db.Int(t, "select coalesce(max(attempts), 0) from %s.failed_messages") > 1 })
	require.Empty(t, f.received(limited))

	f.db.MustExec(t, "update %s.failed_messages set header_keys = '{}', header_values = '{}'")
	f.finishRetries()
	require.Equal(t, []string{"alice sent a file", "alice left"}, f.received(limited))
}

// Two writers share no row. With LockKeys, the second cannot commit before the first.
func lockedKeys(t *testing.T, f *fixture) {
	f.outbox.LockKeys = true
	first := f.writeUncommitted(f.broker, "alice paid")
	second := make(chan error, 1)
	go func() {
		second <- pgx.BeginFunc(t.Context(), f.db, func(tx pgx.Tx) error {
			return f.outbox.Write(t.Context(), tx, eventFor(f.broker.name(), "alice refunded"))
		})
	}()
	poll.Until(t, "the second writer waits", func() bool {
		require.Empty(t, second, "the second writer has overtaken the first")
		return f.db.Int(t, "select count(*) from pg_locks where not granted and $1 = any (pg_blocking_pids(pid))", first.Conn().PgConn().PID()) > 0
	})

	require.NoError(t, first.Commit(t.Context()))
	require.NoError(t, receive(t, "the second commit", second))
	f.start("publishing")
	f.awaitEmpty("outbox")
	require.Equal(t, []string{"alice paid", "alice refunded"}, f.received(f.broker))
}
