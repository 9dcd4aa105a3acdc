//go:build unix

package runbook

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

type productEvent struct {
	Type, ID string
	Price    int
}

// applyProductEvent is printed in docs/failures.md.
func applyProductEvent(ctx context.Context, tx pgx.Tx, e productEvent) error {
	var err error
	switch e.Type {
	case "created":
		err = inbox.ExecOne(ctx, tx, `insert into products (id, price) values ($1, $2)`, e.ID, e.Price)
	case "updated":
		err = inbox.ExecOne(ctx, tx, `update products set price = $2 where id = $1`, e.ID, e.Price)
	case "deleted":
		err = inbox.ExecOne(ctx, tx, `update products set deleted = true where id = $1`, e.ID)
	default:
		err = fmt.Errorf("unknown event type %q", e.Type)
	}
	if errors.Is(err, pgx.ErrNoRows) { // the event has overtaken "created"
		return consumer.TooEarly(10*time.Second, 24*time.Hour, errors.New("the product does not exist yet"))
	}
	return err
}

// The events of a product arrive in reverse, and have blocked each other for days when the page's handler is deployed.
func TestDeployingTooEarlyFreesABlockedKey(t *testing.T) {
	t.Parallel()
	s := newShop(t, pgtest.URL(t))
	o := &operator{shop: s, cli: subprocess.Build(t, "../..", "./cmd/ackafter"), directory: t.TempDir()}
	topics := map[string]*kafkatest.Topic{}
	var names []string
	for _, kind := range []string{"created", "updated", "deleted"} {
		topics[kind] = kafkatest.New(t, kafkatest.Brokers(t), 1)
		names = append(names, topics[kind].Name)
	}
	deploy := func(handle func(context.Context, pgx.Tx, productEvent) error) {
		config := topics["created"].Config()
		source := kafka.Group(config.Brokers, config.Group, names...)
		s.start(func() {
			s.app.Consume(ackafter.Consumer{Name: "catalog", Source: source, Handler: consumer.JSON(handle)})
		})
	}
	deploy(func(context.Context, pgx.Tx, productEvent) error { return pgx.ErrNoRows })
	s.exec(`create table products (id text primary key, price int, deleted boolean default false)`)
	for i, kind := range []string{"deleted", "updated", "updated", "created"} {
		record := productRecord(fmt.Sprint(kind, i))
		record.Value = fmt.Appendf(nil, `{"type": %q, "id": "7", "price": %d}`, kind, 100*i)
		topics[kind].Write(0, 0, record)
		s.await(i+1, "ackafter.failed_messages")
	}
	s.exec(`update ackafter.failed_messages set next_attempt_at = null, failed_at = now() - interval '3 days'`)
	s.stop()

	deploy(applyProductEvent)
	blocks := shellBlocks(sectionOf(t, "failures.md", "A message needs one from another topic"))
	require.Len(t, blocks, 1)
	o.run(blocks[0])
	s.await(0, "ackafter.failed_messages")
	require.Equal(t, []string{"(7,200,t)"}, s.texts("select products::text from products"))
}
