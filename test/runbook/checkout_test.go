//go:build unix

package runbook

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

const checkoutTables = `create table orders (id text primary key, status text not null);
create table payments (order_id text not null)`

// checkout is a service that follows "Rules for the order" in docs/payments.md. A Kafka message "place 1" creates an
// order and schedules its expiry. A request or message "charge 1" only writes a command, and so does the expiry.
type checkout struct{ *operator }

// Every expiry is due before the lost payments are resent, including those that the rewind schedules again.
func testPaymentsAsCommands(t *testing.T, cli string) {
	t.Parallel()
	server := pgtest.URL(t)
	c := checkout{&operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}}
	c.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)

	c.start(c.register)
	c.exec(checkoutTables)
	c.produce("place old-by-request", "place old-by-message", "place old-unpaid")
	c.awaitMessages()
	c.await(1, "ackafter.workers where subscriber_id = 'ackafter.outbox/timers'")
	c.stop()
	backup := copyDatabase(t, server, c.url)

	c.start(c.register)
	c.produce("place new-by-request", "place new-by-message", "place new-unpaid", "charge old-by-message", "charge new-by-message")
	c.awaitMessages()
	c.sendPayments()
	c.await(4, "payments")

	for _, next := range stages(t) {
		c.follow(next, backup)
	}

	paid := []string{"new-by-message", "new-by-request", "old-by-message", "old-by-request"}
	require.ElementsMatch(t, []string{"new-unpaid", "old-unpaid"}, c.texts("select id from orders where status = 'expired'"))
	require.ElementsMatch(t, paid, c.texts("select id from orders where status = 'paid'"))
	require.ElementsMatch(t, paid, c.texts("select order_id from payments"))
	require.Zero(t, c.count("ackafter.failed_messages"))
	c.stop()
	require.Len(t, c.provider.effects, len(paid))
	for _, order := range paid {
		require.Equal(t, 1, c.provider.effects[order], "the charges of %s", order)
	}
}

func (c *checkout) follow(s stage, backup string) {
	c.t.Log(s.title)
	switch s.title {
	case restoreStage:
		c.stop()
		c.url = backup
		c.makeExpiriesDue()
	case statusStage:
		c.start(c.register)
		c.followStatus()
	case resendStage:
		c.makeExpiriesDue()
		require.Equal(c.t, 2, c.count("ackafter.outbox_scheduled where id like 'expire-%-by-request'"), "the due expiries of paid orders")
		c.sendPayments()
		c.awaitWorkers()
	case endStage:
		c.endRecovery(s)
	default:
		c.runAll(s.commands)
	}
}

func (c *checkout) sendPayments() { c.request("charge old-by-request", "charge new-by-request") }

// awaitMessages waits until the checkpoint covers every message of the topic.
func (c *checkout) awaitMessages() {
	c.await(1, fmt.Sprint("ackafter.checkpoints where next_offset = ", c.produced))
}

func (c *checkout) register() {
	c.app.Consume(ackafter.Consumer{Name: "intake", Source: c.source("intake"), Handler: consumer.HandlerFunc[pgx.Tx](intake)})
	c.app.Consume(ackafter.Consumer{Name: "orders", Source: c.app.Local("orders"), Handler: c.decide(c.app.Steps())})
	consumeTimers(c.app)
}

// consumeTimers forwards the timers of their own destination to the consumer of orders.
func consumeTimers(app *ackafter.App) {
	forward := func(ctx context.Context, tx pgx.Tx, timer *consumer.Message) error {
		return outbox.Write(ctx, tx, outbox.Event{Destination: "orders", Topic: "orders", Key: string(timer.Key), Type: timer.Type, Body: timer.Body})
	}
	app.Consume(ackafter.Consumer{Name: "timers", Source: app.Local("timers"), Handler: consumer.HandlerFunc[pgx.Tx](forward)})
}

func intake(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	verb, orderID, _ := strings.Cut(string(m.Body), " ")
	if verb == "charge" {
		return outbox.Write(ctx, tx, command("", string(m.Body)))
	}
	if err := inbox.ExecOne(ctx, tx, `insert into orders values ($1, 'open')`, orderID); err != nil {
		return err
	}
	return outbox.Write(ctx, tx, outbox.Event{
		ID: "expire-" + orderID, Destination: "timers", Topic: "timers", Key: orderID, Type: "expire",
		NotBefore: time.Now().Add(time.Hour),
	})
}

// decide returns the handler that expires or charges an open order.
func (c *checkout) decide(store *steps.Store) consumer.HandlerFunc[pgx.Tx] {
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		orderID := string(m.Key)
		var status string
		err := tx.QueryRow(ctx, `update orders set status = status where id = $1 returning status`, orderID).Scan(&status)
		if err != nil || status != "open" {
			return err
		}
		if m.Type == "expire" {
			return inbox.ExecOne(ctx, tx, `update orders set status = 'expired' where id = $1`, orderID)
		}
		_, err = steps.Do(ctx, store.FromContext(ctx), "charge", func(_ context.Context, key string) (string, error) {
			return "ch_1", c.provider.call(orderID, key)
		})
		if err != nil {
			return err
		}
		if _, err := outbox.Cancel(ctx, tx, "expire-"+orderID); err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, bookPaymentSQL, orderID)
	}
}

const bookPaymentSQL = `with paid as (update orders set status = 'paid' where id = $1 returning id) insert into payments table paid`
