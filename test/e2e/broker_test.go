package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Guarantee: I7.
func TestRabbitMQStoppedAndKilled(t *testing.T) {
	testmain.SkipUnlessFull(t) // TestCrashMatrix kills a broker, and brokers/rabbitmq restarts one
	t.Parallel()
	s := privateRabbitMQ(t)
	fx := newFixtureOn(t, pgtest.URL(t), s.URL())
	p := fx.workerConfig()
	p.Workers, p.HandlerTimeout = 4, serverLimit
	// The last message of a batch waits, so that the load outlasts a server that is slow to stop.
	gone := map[string]chan struct{}{"stopped499": make(chan struct{}), "killed499": make(chan struct{})}
	effect := fx.slowEffect(5 * time.Millisecond)
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if release, last := gone[m.ID]; last {
			select {
			case <-release:
			case <-ctx.Done():
			}
		}
		return effect(ctx, tx, m)
	})
	k := fx.start(p)
	var sent []string
	ends := map[string]func(context.Context) error{"stopped": s.Stop, "killed": s.Kill}
	// The orderly stop must come first, because a killed RabbitMQ can lose a queue that is new.
	for _, name := range []string{"stopped", "killed"} {
		end := ends[name]
		before := len(sent)
		batch := ids(name, 500)
		fx.q.send(batch...)
		sent = append(sent, batch...)
		poll.Until(t, "the load is under way", func() bool { return fx.db.Processed(t) > before+50 })
		call(t, end)
		require.Less(t, fx.db.Processed(t), len(sent), "all done before the server went: no test of it")
		close(gone[batch[len(batch)-1]])
		k.staysPaused(0)
		call(t, s.Start)
		poll.Until(t, "the worker has resumed", func() bool { return k.Health().OK() })
		fx.q.connect()
		fx.q.send(name + " and back")
		sent = append(sent, name+" and back")
		fx.requireSettled(sent...)
	}
	k.stop()
	fx.q.requireReady(0)
	fx.requireNoAttemptCounted()
	require.Zero(t, fx.log.count(linePaused), "the database was there all the time")
}

func TestWorkerResumesAfterQueueIsRecreated(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	begun, finish := make(chan struct{}), make(chan struct{})
	effect := fx.effect()
	p := fx.workerConfig()
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "held" {
			close(begun)
			fx.hold(finish)
		}
		return effect(ctx, tx, m)
	})
	k := fx.start(p)
	fx.q.send("before")
	fx.requireSettled("before")
	fx.q.send("held")
	await(t, "a handler is at work", begun)
	fx.q.delete()
	close(finish)
	poll.Until(t, "paused, with the queue in the reason", func() bool {
		h := k.Health()
		return h.State == consumer.Paused && strings.Contains(h.Reason, fx.q.name) && strings.Contains(h.Reason, "does not exist")
	})
	fx.q.declare()
	fx.q.send("after")
	fx.requireSettled("before", "held", "after")
	poll.Until(t, "healthy again", func() bool { return k.Health().OK() })
	k.stop()
	fx.q.requireReady(0)
	fx.requireNoAttemptCounted()
}
