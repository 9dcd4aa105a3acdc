//go:build unix

package promises

import (
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/outbox"
)

// publishing publishes the events of the outbox to RabbitMQ.
func publishing(app *ackafter.App, s settings) error {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: s.AMQPURL})
	if err != nil {
		return err
	}
	app.Publish(publisher)
	return nil
}

// One transaction rolls back, and one commits. The network loses the committed event, and then its confirmation.
func TestEventsFollowTheCommit(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	queue := f.useRabbitMQ()
	write := func(body string) pgx.Tx {
		tx := begin(t, f.db)
		require.NoError(t, f.outbox.Write(t.Context(), tx, outbox.Event{Topic: queue.name, Body: []byte(body)}))
		return tx
	}
	require.NoError(t, write("rolled back").Rollback(t.Context()))
	require.NoError(t, write("committed").Commit(t.Context()))

	queue.network.CutBefore(faultproxy.Request, "committed")
	queue.network.CutBefore(faultproxy.Reply, amqpConfirmation)
	f.start("publishing")
	f.awaitEmptyOutbox()

	copies := queue.drain()
	require.GreaterOrEqual(t, len(copies), 2, "an event is published until it is confirmed")
	require.NotEmpty(t, copies[0].MessageId)
	for _, event := range copies {
		require.Equal(t, "committed", string(event.Body))
		require.Equal(t, copies[0].MessageId, event.MessageId)
	}
}

// Concurrent writers lock a common row, and a worker is killed while it publishes their events.
func TestEventsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	queue := f.useRabbitMQ()
	f.db.MustExec(t, "create table %s.account as select 0 as version")
	change := func(tx pgx.Tx) error {
		var version int
		err := tx.QueryRow(t.Context(), f.db.SQL("update %s.account set version = version + 1 returning version")).Scan(&version)
		if err != nil {
			return err
		}
		return f.outbox.Write(t.Context(), tx, outbox.Event{Topic: queue.name, Key: "alice", Body: fmt.Append(nil, "version ", version)})
	}
	var writers sync.WaitGroup
	for range 5 {
		writers.Go(func() { assert.NoError(t, pgx.BeginFunc(t.Context(), f.db, change)) })
	}
	writers.Wait()

	stall := queue.network.StallBefore(faultproxy.Request, "version 3")
	worker := f.start("publishing")
	receive(t, "the third event", stall.Sprung())
	worker.Kill()
	queue.network.Cut()
	queue.network.Resume()

	f.start("publishing")
	f.awaitEmptyOutbox()
	require.Equal(t, []string{"version 1", "version 2", "version 3", "version 4", "version 5"}, deduplicate(queue.drain()))
}

// deduplicate returns the body of the first event with each ID.
func deduplicate(events []amqp.Delivery) (bodies []string) {
	seen := map[string]bool{}
	for _, event := range events {
		if !seen[event.MessageId] {
			bodies = append(bodies, string(event.Body))
		}
		seen[event.MessageId] = true
	}
	return bodies
}
