package e2e

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// The worker runs in a child process, so that other tests do not affect its heap.
//
// Guarantee: I8.
func TestBacklogDoesNotFillTheMemory(t *testing.T) {
	t.Parallel()
	const size, prefetch = 10 << 10, 250
	backlog := testmain.Size(3000, 20_000)
	fx := newFixture(t)
	fx.flood(backlog, size)
	c := fx.startChild(childSpec{HoldHandler: true, Workers: 2})
	c.next()
	c.next()
	fx.q.requireReady(backlog - prefetch)
	// The prefetch is 2.5 MiB, the backlog 29 or more.
	require.Less(t, c.heap(), 16<<20, "live bytes while the handlers are blocked")
	require.Equal(t, backlog-prefetch, fx.q.ready(), "nothing more is handed out meanwhile")
}

// flood publishes n messages without ids, unconfirmed, which is fast.
func (fx *fixture) flood(n, size int) {
	fx.t.Helper()
	conn, err := amqp.Dial(fx.q.url)
	require.NoError(fx.t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(fx.t, err)
	body := make([]byte, size)
	for _, id := range ids("m", n) {
		require.NoError(fx.t, ch.PublishWithContext(fx.t.Context(), "", fx.q.name, true, false,
			amqp.Publishing{MessageId: id, Body: body}))
	}
	fx.q.requireReady(n)
}

func TestBufferBoundsWhatTheRunnerHolds(t *testing.T) {
	t.Parallel()
	const backlog, prefetch, buffer = 200, 50, 6
	fx := newFixture(t)
	all := ids("m", backlog)
	fx.q.send(all...)
	begun, finish := make(chan struct{}, backlog), make(chan struct{})
	p := fx.workerConfig()
	p.Workers, p.Buffer, p.Rabbit.Prefetch = 2, buffer, prefetch
	effect := fx.effect()
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		begun <- struct{}{}
		fx.hold(finish)
		return effect(ctx, tx, m)
	})
	k := fx.start(p)
	await(t, "the first handler begins", begun)
	await(t, "the second handler begins", begun)
	fx.q.requireReady(backlog - prefetch)
	// It is filled again once half of it is empty.
	poll.Until(t, "the buffer is used", func() bool { return k.Health().Streams[0].Held > buffer/2 })
	for range 20 {
		require.LessOrEqual(t, k.Health().Streams[0].Held, buffer)
		require.Equal(t, backlog-prefetch, fx.q.ready())
	}
	close(finish)
	fx.requireSettled(all...)
	k.stop()
	fx.q.requireReady(0)
}
