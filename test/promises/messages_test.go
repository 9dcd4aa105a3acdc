//go:build unix

package promises

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/servers"
)

// billing books the body of each message.
func billing(app *ackafter.App, s settings) error {
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		return book(ctx, tx, string(m.Body))
	}
	app.Consume(ackafter.Consumer{Name: "billing", Source: s.source(), Handler: consumer.HandlerFunc[pgx.Tx](handle)})
	return nil
}

// A worker is killed between its commit and its acknowledgement, and the producer also resends the message.
func TestOneEffectPerMessage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	queue := f.useRabbitMQ()
	payment := message("alice", "paid")
	f.ledger.lock()
	queue.send(payment)
	worker := f.start("billing")
	f.ledger.awaitBlockedHandler()

	queue.network.Drop(faultproxy.Request) // no acknowledgement reaches RabbitMQ
	f.ledger.unlock()
	f.ledger.await("alice paid")
	worker.Kill()
	queue.network.Resume()
	poll.Equal(t, "RabbitMQ has the message again", 1, queue.length)

	queue.send(payment, message("alice", "refunded"))
	f.start("billing")
	f.ledger.await("alice refunded")
	require.Equal(t, []string{"alice paid", "alice refunded"}, f.ledger.entries())
}

// A worker is killed in the handler of one message, and another message keeps failing.
func TestNoLostMessage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	queue := f.useRabbitMQ()
	f.ledger.reject("bob paid")
	f.ledger.lock()
	queue.send(message("alice", "paid"))
	worker := f.start("billing")
	f.ledger.awaitBlockedHandler()

	f.start("billing")
	worker.Kill()
	f.ledger.unlock()
	queue.send(message("bob", "paid"), message("alice", "refunded"))

	f.ledger.await("alice refunded")
	require.Equal(t, []string{"alice paid", "alice refunded"}, f.ledger.entries())
	require.Equal(t, "bob paid", f.awaitSetAside().Body)
}

// Alice's payment fails until a deployment. Her refund waits for it, and Bob's payment does not.
func TestOrderPerKey(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	topic := f.useKafka()
	f.ledger.reject("alice paid")
	topic.send(message("alice", "paid"))
	worker := f.start("billing")
	f.awaitSetAside()

	topic.send(message("alice", "refunded"), message("bob", "paid"))
	f.ledger.await("bob paid")
	require.Equal(t, []string{"bob paid"}, f.ledger.entries())

	worker.Stop()
	f.ledger.acceptAll()
	f.skipRetryDelays()
	f.start("billing")
	f.ledger.await("alice refunded")
	require.Equal(t, []string{"bob paid", "alice paid", "alice refunded"}, f.ledger.entries())
}

// attempts books the body of each message, with the number of its attempt.
func attempts(app *ackafter.App, s settings) error {
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		return book(ctx, tx, fmt.Sprintf("%s in attempt %d", m.Body, m.Attempt))
	}
	app.Consume(ackafter.Consumer{Name: "billing", Source: s.source(), Handler: consumer.HandlerFunc[pgx.Tx](handle)})
	return nil
}

// PostgreSQL is killed during a handler, and later RabbitMQ is unreachable. The worker is never restarted.
func TestOutagesUseNoAttempts(t *testing.T) {
	t.Parallel()
	postgres := pgtest.StartServer(t, servers.PostgreSQLConfig{})
	f := newFixtureOn(t, postgres.URL())
	queue := f.useRabbitMQ()
	f.ledger.lock()
	queue.send(message("alice", "paid"))
	worker := f.start("attempts")
	f.ledger.awaitBlockedHandler()

	require.NoError(t, postgres.Kill(t.Context()))
	worker.AwaitOutput("consumer paused")
	require.NoError(t, postgres.Start(t.Context()))
	f.db.Reset() // the test's own connections
	f.ledger.awaitCount(1)

	queue.network.Refuse()
	queue.network.Cut()
	queue.send(message("bob", "paid"))
	worker.AwaitOutput("reconnecting")
	queue.network.Accept()
	f.ledger.awaitCount(2)
	require.Equal(t, []string{"alice paid in attempt 1", "bob paid in attempt 1"}, f.ledger.entries())
}

// A deployment makes Keep far too short, and the producer resends a message whose record the cleaner has deleted.
func TestSafeExpiry(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	topic := f.useKafka()
	payment := message("alice", "paid")
	topic.send(payment)
	worker := f.start("billing")
	f.ledger.await("alice paid")
	worker.Stop()

	f.settings.Keep = time.Second
	f.settings.CleanerInterval = 200 * time.Millisecond
	f.start("billing")
	poll.Until(t, "the record has expired", func() bool { return f.db.Processed(t) == 0 })

	topic.send(payment)
	poll.Equal(t, "both copies are acknowledged", 2, topic.acknowledged)
	require.Equal(t, []string{"alice paid"}, f.ledger.entries())
	require.Equal(t, consumer.ReasonLate, f.awaitSetAside().Reason)
}
