//go:build unix

package promises

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

func TestEventsFollowTheCommit(t *testing.T) {
	t.Parallel()
	runOnBothBrokers(t, "rollback and late commit", rollbackAndLateCommit)
	runOnBothBrokers(t, "events of a handler", eventsOfHandler)
	runWithCalls(t, "events of a handler", eventsOfHandler)
	runOnBothBrokers(t, "event is lost", eventIsLost)
	runOnBothBrokers(t, "stopped while publishing", stoppedWhilePublishing)
	runOnBothBrokers(t, "killed after publishing", killedAfterPublishing)
	runOnBothBrokers(t, "cannot be published", cannotBePublished)
	run(t, "full queue/RabbitMQ", fullQueue)
	run(t, "outgoing webhooks", outgoingWebhooks)
}

// publishing publishes the events of the outbox. It retries a failed event only when the test says so.
func publishing(app *ackafter.App, s settings) error {
	publisher, err := s.publisher()
	if err != nil {
		return err
	}
	app.Publish(publisher, func(c *outbox.Config) {
		c.RetryLater = slices.Repeat([]time.Duration{time.Hour}, 1000)
		c.BatchSize = s.MaxBatch
		c.DrainTimeout = s.DrainTimeout
	})
	return nil
}

// One transaction rolls back, one commits after a later one was published, and one schedules its event.
func rollbackAndLateCommit(t *testing.T, f *fixture) {
	f.start("publishing")
	rolledBack := f.writeUncommitted(f.broker, "alice never paid")
	late := f.writeUncommitted(f.broker, "alice paid late")
	f.write(f.broker, "alice paid")
	f.awaitEmpty("outbox")
	require.Equal(t, []string{"alice paid"}, f.received(f.broker))

	require.NoError(t, rolledBack.Rollback(t.Context()))
	require.NoError(t, late.Commit(t.Context()))
	reminder := eventFor(f.broker.name(), "alice is reminded")
	reminder.NotBefore = time.Now().Add(time.Hour)
	f.writeEvent(reminder)
	f.age(day, "outbox_scheduled", "not_before")
	f.awaitEmpty("outbox_scheduled")
	f.awaitEmpty("outbox")
	require.Equal(t, []string{"alice paid", "alice paid late", "alice is reminded"}, f.received(f.broker))
}

// invoicing writes two events for each message, and a third in a savepoint that it rolls back.
func invoicing(app *ackafter.App, s settings) error {
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		write := func(tx pgx.Tx, what string) error {
			return outbox.Write(ctx, tx, eventFor(s.OutputTopic, m.ID+": "+what))
		}
		if err := write(tx, "invoice"); err != nil {
			return err
		}
		savepoint, err := tx.Begin(ctx)
		if err != nil {
			return err
		}
		return errors.Join(write(savepoint, "draft"), savepoint.Rollback(ctx), write(tx, "receipt"), bookBody(ctx, tx, m))
	}
	return errors.Join(s.consume(app, handle), publishing(app, s))
}

// Handlers fail after they have written their events. Only Alice's payment succeeds later.
func eventsOfHandler(t *testing.T, f *fixture) {
	invoices := f.broker.sibling()
	invoices.create()
	f.settings.OutputTopic = invoices.name()
	bug := f.always(fail, atCommit, "alice paid")
	f.always(fail, inHandler, "bob paid")
	f.send("bob paid", "alice ordered", "alice paid")
	f.start("invoicing")
	f.awaitSetAside("bob paid")
	f.awaitSetAside("alice paid")
	f.awaitEmpty("outbox")
	ordered := []string{"alice ordered: invoice", "alice ordered: receipt"}
	require.Equal(t, ordered, f.received(invoices))

	bug.end()
	f.retryAsOperator("alice paid")
	f.ledger.await("alice paid")
	f.awaitEmpty("outbox")
	require.Equal(t, append(ordered, "alice paid: invoice", "alice paid: receipt"), f.received(invoices))
}

// The network loses an event in transit, and the broker stays unreachable until the worker has noticed.
func eventIsLost(t *testing.T, f *fixture) {
	inTransit := f.network.StallBefore(faultproxy.Request, "alice paid")
	f.write(f.broker, "alice paid", "alice refunded")
	worker := f.start("publishing")
	receive(t, "the event", inTransit.Sprung())
	f.network.Refuse()
	f.network.Cut()
	f.network.Resume()
	worker.Await("the worker pauses", func() bool {
		require.Equal(t, 2, f.count("outbox"), "unconfirmed events stay in the outbox")
		return strings.Contains(worker.Output(), "paused")
	})

	f.network.Accept()
	f.awaitEmpty("outbox")
	require.Equal(t, []string{"alice paid", "alice refunded"}, f.received(f.broker))
}

// A shutdown cancels the publishing of an event that never reaches the broker.
func stoppedWhilePublishing(t *testing.T, f *fixture) {
	f.settings.DrainTimeout = 100 * time.Millisecond
	inTransit := f.network.StallBefore(faultproxy.Request, "alice paid")
	f.write(f.broker, "alice paid")
	worker := f.start("publishing")
	receive(t, "the event", inTransit.Sprung())
	worker.Stop()
	f.network.Cut()
	f.network.Resume()

	f.start("publishing")
	f.awaitEmpty("outbox")
	require.Equal(t, []string{"alice paid"}, f.received(f.broker))
}

// A worker is killed after the broker's confirmation, so the next one publishes a copy.
func killedAfterPublishing(t *testing.T, f *fixture) {
	deletion := f.always(hang, deletingEvent, "alice")
	f.write(f.broker, "alice paid")
	worker := f.start("publishing")
	deletion.await()
	f.kill(worker)
	deletion.abort()

	f.start("publishing")
	f.awaitEmpty("outbox")
	require.GreaterOrEqual(t, len(f.broker.published()), 2)
	require.Equal(t, []string{"alice paid"}, f.received(f.broker), "every copy has the same ID")
}

// One event is too large for the broker, and another has no topic yet. Both are set aside, and other keys are published.
func cannotBePublished(t *testing.T, f *fixture) {
	missing := f.broker.sibling()
	early := eventFor(missing.name(), "bob paid")
	early.ID = "payment-7"
	f.writeEvent(early)
	limited := f.broker.sibling()
	limited.create()
	large := eventFor(limited.name(), "alice sent a file")
	large.Headers = consumer.Headers{{Key: "file", Value: bytes.Repeat([]byte("x"), 256<<10)}}
	f.write(limited, "alice paid")
	f.writeEvent(large)
	f.write(limited, "carol paid")
	f.start("publishing")
	f.awaitEmpty("outbox")
	require.Len(t, f.setAside(), 2)
	f.awaitSetAside("alice sent a file")
	require.ElementsMatch(t, []string{"alice paid", "carol paid"}, f.received(limited))

	missing.create()
	f.retryUntil("the retry succeeds", func() bool { return len(f.setAside()) < 2 })
	require.Equal(t, []string{"bob paid"}, f.received(missing))
	require.Equal(t, early.ID, missing.published()[0].id)
}

// RabbitMQ rejects events until its queue has room again.
func fullQueue(t *testing.T, f *fixture) {
	small := f.useSmallQueue()
	f.write(small, numbered(4)...)
	f.start("publishing").AwaitOutput("paused")
	poll.Equal(t, "all events arrive", numbered(4), func() []string { return slices.Sorted(slices.Values(f.received(small))) })
}

// The receiver of webhooks fails in several ways before it accepts any.
func outgoingWebhooks(t *testing.T, f *fixture) {
	statuses := []int{http.StatusInternalServerError, http.StatusBadRequest, http.StatusFound, http.StatusOK, http.StatusOK}
	ids := make(chan string, len(statuses))
	var requests atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if i := int(requests.Add(1)) - 1; i < len(statuses) {
			ids <- r.Header.Get("Webhook-Id")
			w.WriteHeader(statuses[i])
		}
	}))
	t.Cleanup(receiver.Close)
	f.settings.ReceiverURL = receiver.URL
	for _, id := range []string{"paid", "refunded"} {
		f.writeEvent(outbox.Event{ID: id, Topic: "payments", Key: "alice", Body: []byte("{}")})
	}
	f.start("publishing")
	f.retryUntil("both are delivered", func() bool { return f.count("outbox") == 0 && len(f.setAside()) == 0 })

	require.Len(t, ids, len(statuses))
	for _, want := range []string{"paid", "paid", "paid", "paid", "refunded"} {
		require.Equal(t, want, <-ids)
	}
}
