//go:build unix

package runbook

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

// captures is a service whose orders come from requests, and whose payments come from Kafka. After a restore, a payment
// fails until its order is resent, and only then reaches its step, which is uncertain.
type captures struct{ *operator }

func testPaymentsOfResentOrders(t *testing.T, cli string) {
	t.Parallel()
	server := pgtest.URL(t)
	c := captures{&operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}}
	c.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)

	c.start(c.register)
	c.exec(`create table orders (id text primary key, status text not null default 'open')`)
	c.request("place old")
	c.produce("capture old")
	c.awaitMessages()
	c.await(1, "ackafter.workers where subscriber_id = 'ackafter.outbox/orders'")
	c.stop()
	backup := copyDatabase(t, server, c.url)

	c.start(c.register)
	c.placeLostOrders()
	c.produce("capture first", "capture second")
	c.awaitMessages()

	for _, next := range stages(t) {
		c.follow(next, backup)
	}

	require.ElementsMatch(t, []string{"old paid", "first paid", "second paid", "unpaid expired"}, c.texts("select id || ' ' || status from orders"))
	require.Zero(t, c.count("ackafter.failed_messages"))
	c.stop()
	require.Equal(t, map[string]int{"capture old": 1, "capture first": 1, "capture second": 1}, c.provider.effects)
}

func (c *captures) follow(s stage, backup string) {
	c.t.Log(s.title)
	switch s.title {
	case restoreStage:
		c.stop()
		c.url = backup
	case statusStage:
		c.start(c.register)
		c.followStatus()
	case resendStage:
		c.placeLostOrders()
		c.makeExpiriesDue()
		c.run("ackafter failures retry --subscriber payments --yes")
	case endStage:
		c.endRecovery(s)
	default:
		c.runAll(s.commands)
	}
}

func (c *captures) placeLostOrders() { c.request("place first", "place second", "place unpaid") }

func (c *captures) awaitMessages() {
	c.await(1, fmt.Sprint("ackafter.checkpoints where next_offset = ", c.produced))
}

func (c *captures) register() {
	expire := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		_, err := tx.Exec(ctx, `update orders set status = 'expired' where id = $1 and status = 'open'`, string(m.Key))
		return err
	}
	c.app.Consume(ackafter.Consumer{Name: "expiries", Source: c.app.Local("orders"), Handler: consumer.HandlerFunc[pgx.Tx](expire)})
	c.app.Consume(ackafter.Consumer{Name: "payments", Source: c.source("payments"), Handler: c.capture(c.app.Steps())})
}

func (c *captures) capture(store *steps.Store) consumer.HandlerFunc[pgx.Tx] {
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		var status string
		err := tx.QueryRow(ctx, `update orders set status = status where id = $1 returning status`, string(m.Key)).Scan(&status)
		if errors.Is(err, pgx.ErrNoRows) {
			return consumer.Permanent(errors.New("the order does not exist"))
		}
		if err != nil || status != "open" {
			return err
		}
		if err := c.callProvider(ctx, store.FromContext(ctx), string(m.Body)); err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, `update orders set status = 'paid' where id = $1`, string(m.Key))
	}
}
