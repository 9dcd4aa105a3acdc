package e2e

import (
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// A kill between publishing a dead letter and acknowledging the message yields a second dead letter
// after redelivery. Replaying both has one effect.
func TestDeadLetterKilledBeforeTheAcknowledgement(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	dead := newQueue(t, fx.q.url)
	fx.q.send("a")
	spec := childSpec{FailAlways: true, DeadQueue: dead.name, HoldAck: true}
	c := fx.startChild(spec)
	c.expect("acking a")
	require.Equal(t, 1, dead.ready(), "it was confirmed before")
	c.Kill()
	fx.q.awaitNoConsumer()
	fx.q.requireReady(1)
	require.Zero(t, fx.db.Processed(t), "a row would keep it from running again")
	require.Zero(t, fx.setAside())

	spec.HoldAck = false
	c = fx.startChild(spec)
	poll.Until(t, "a second dead letter", func() bool { return dead.ready() == 2 })
	c.Signal(syscall.SIGTERM) // and it leaves no goroutine behind
	require.Zero(t, c.ExitCode())
	fx.q.requireReady(0)
	require.Zero(t, fx.effects())

	for range 2 {
		m, ok, err := dead.ch.Get(dead.name, true)
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, "failed", m.Headers["ackafter-reason"])
		fx.q.publish(amqp.Publishing{MessageId: m.MessageId, Headers: m.Headers, Body: m.Body})
	}
	k := fx.start(fx.workerConfig())
	poll.Until(t, "both are settled", func() bool { return fx.log.count(lineDuplicate) == 1 && k.held() == 0 })
	k.stop()
	fx.q.requireReady(0)
	fx.requireEffects("a")
}
