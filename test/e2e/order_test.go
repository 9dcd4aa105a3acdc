package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Handlers fail and panic, and the connection to RabbitMQ is cut, among many
// messages of 40 keys.
//
// Guarantee: I5.
func TestOrderPerKeyWithWorkersUnderFailures(t *testing.T) {
	t.Parallel()
	const keys, workers = 40, 8
	total := testmain.Size(1000, 2000)
	fx := newFixture(t)
	all := ids("", total)
	for start := 0; start < total; start += 500 {
		ps := make([]amqp.Publishing, 500)
		for i := range ps {
			n := start + i
			ps[i] = amqp.Publishing{MessageId: all[n], Type: fmt.Sprint("key", n%keys)}
		}
		fx.q.publish(ps...)
	}
	proxy, through := faultproxy.InFrontOf(t, fx.q.url)
	busiest := &peak{}
	p := fx.workerConfig()
	p.Workers = workers
	p.Rabbit.URL, p.Rabbit.Backoff.Max = through, 20*time.Millisecond
	p.Rabbit.Key = func(d *amqp.Delivery) []byte { return []byte(d.Type) }
	p.Handler = busiest.around(failing(fx.effect()))
	k := fx.start(p)
	for _, n := range []int{total / 4, total / 2} {
		poll.Until(t, "time for a cut", func() bool { return fx.db.Processed(t) >= n })
		proxy.Cut()
	}
	fx.requireSettled(all...)
	rabbitFeed{fx}.stopDrained(k)
	require.Zero(t, fx.db.Int(t, `select count(*) from (
		select message_id::int as this, lag(message_id::int) over (partition by key order by n) as last from %s.effects
	) as pairs where this <= last`), "messages that overtook another of their key")
	require.Equal(t, keys, fx.db.Int(t, "select count(distinct key) from %s.effects"))
	require.Positive(t, fx.log.count(lineFailed), "the failures that this is about")
	require.Greater(t, busiest.max.Load(), int32(2), "handlers at once")
}

// failing fails every 37th message once after its effect, and panics twice on
// every 101st.
func failing(h consumer.HandlerFunc[pgx.Tx]) consumer.HandlerFunc[pgx.Tx] {
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if err := h(ctx, tx, m); err != nil {
			return err
		}
		n, err := strconv.Atoi(m.ID)
		switch {
		case err != nil:
			return err
		case n%37 == 0 && m.Attempt == 1:
			return errors.New("no")
		case n%101 == 0 && m.Attempt <= 2:
			panic("no")
		}
		return nil
	}
}

// peak records the maximum number of concurrent handlers.
type peak struct{ now, max atomic.Int32 }

func (p *peak) around(h consumer.HandlerFunc[pgx.Tx]) consumer.HandlerFunc[pgx.Tx] {
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		now := p.now.Add(1)
		defer p.now.Add(-1)
		for seen := p.max.Load(); now > seen && !p.max.CompareAndSwap(seen, now); {
			seen = p.max.Load()
		}
		return h(ctx, tx, m)
	}
}
