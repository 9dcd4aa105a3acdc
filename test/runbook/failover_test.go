//go:build unix

package runbook

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/outbox"
)

// Nobody declares the restore. Each lost payment has called a provider without keys: one in its Kafka message, one in a
// command, and one had an open call in the backup.
//
// Guarantee: C13.
func TestUndeclaredRestoreHoldsOnlyTheTimersOfUncertainPayments(t *testing.T) {
	t.Parallel()
	server := pgtest.URL(t)
	o := &operator{shop: newShop(t, server), cli: subprocess.Build(t, "../..", "./cmd/ackafter"), directory: t.TempDir()}
	o.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
	o.start(o.consumeSettlements)
	o.exec(tables)
	o.produce("place direct", "place deferred", "place open-call", "place unpaid")
	o.await(4, "orders")
	o.provider.setTimesOut(true)
	o.produce("settle open-call")
	o.await(1, "ackafter.failed_messages")
	o.awaitLagOfZero()
	o.stop()
	backup := copyDatabase(t, server, o.url)

	o.provider.setTimesOut(false)
	o.start(o.consumeSettlements)
	o.produce("settle direct", "defer deferred")
	o.await(2, "orders where paid")
	o.awaitLagOfZero()
	o.stop()

	o.url = backup
	o.makeExpiriesDue()
	o.onStoppedDatabase(`update ackafter.steps set busy_until = now(); update ackafter.failed_messages set next_attempt_at = now()`)
	for range 2 { // the hold survives a restart
		o.start(o.consumeSettlements)
		o.await(3, "ackafter.failed_messages where next_attempt_at is null")
		o.await(1, "booked where subject = 'expire unpaid'")
		require.Equal(t, 3, o.count("ackafter.outbox_scheduled"))
		require.Contains(t, o.run("ackafter status || test $? = 3"), "ackafter steps resolve --file")
		o.stop()
	}

	o.start(o.consumeSettlements)
	o.resolveUncertainSteps()
	o.await(3, "orders where paid")
	require.Zero(t, o.count("ackafter.outbox_scheduled"))
	require.Equal(t, []string{"expire unpaid"}, o.texts("select subject from booked"))
	o.stop()
	require.Equal(t, map[string]int{"settle direct": 1, "settle deferred": 1, "settle open-call": 1}, o.provider.effects)
}

// consumeSettlements reads Kafka and the commands. "settle" calls the provider and pays an order, and "defer" leaves that to a command.
func (s *shop) consumeSettlements() {
	store := s.app.Steps()
	var handle consumer.HandlerFunc[pgx.Tx] = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		subject := string(m.Body)
		switch verb, order, _ := strings.Cut(subject, " "); verb {
		case "place":
			return changeOrder(ctx, tx, verb, order)
		case "defer":
			return outbox.Write(ctx, tx, command("settle "+order, "settle "+order))
		case "settle":
			if err := s.callProvider(ctx, store.FromContext(ctx), subject); err != nil {
				return err
			}
			return changeOrder(ctx, tx, "pay", order)
		}
		return inbox.ExecOne(ctx, tx, `insert into booked values ($1)`, subject)
	}
	s.app.Consume(ackafter.Consumer{Name: "shop", Source: s.groupSource(s.topic.Group), Handler: handle})
	s.app.Consume(ackafter.Consumer{Name: "commands", Source: s.app.Local("orders"), Handler: handle})
}

func (s *shop) onStoppedDatabase(sql string) {
	pool := pgtest.Pool(s.t, s.url)
	defer pool.Close()
	_, err := pool.Exec(s.t.Context(), sql)
	require.NoError(s.t, err)
}

// Staging keeps its Kafka group while its database is replaced.
func TestEachLoadOfAStagingCopyStarts(t *testing.T) {
	t.Parallel()
	server := pgtest.URL(t)
	o := &operator{shop: newShop(t, server), cli: subprocess.Build(t, "../..", "./cmd/ackafter"), directory: t.TempDir()}
	o.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
	o.start()
	o.exec(tables)
	o.request("place production", "payout production")
	o.stop()
	monday := copyDatabase(t, server, o.url)
	tuesday := copyDatabase(t, server, monday)

	for i, copied := range []string{monday, tuesday} {
		o.url = copied
		o.runAll(shellBlocks(sectionOf(t, "recipes.md", "A staging copy")))
		id := []string{"place monday", "place tuesday"}[i]
		o.produce(id)
		o.start(o.consumeGroup("billing", writeInvoice), o.consumeCommands)
		o.await(1, "invoices")
		o.awaitLagOfZero()
		require.Equal(t, []string{id}, o.texts("select id from invoices"))
		require.Zero(t, o.count("ackafter.outbox_scheduled"))
		require.Contains(t, o.run("ackafter rewinds list"), "No rewind is pending")
		o.stop()
	}
	require.Empty(t, o.provider.effects)
}
