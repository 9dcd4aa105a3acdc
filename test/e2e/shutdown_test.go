package e2e

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestTerminatedProcessFinishesWhatIsInFlight(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	all := ids("m", 10)
	fx.q.send(all...)
	c := fx.startChild(childSpec{HoldHandler: true, Workers: 3})
	c.expect("begun m0", "begun m1", "begun m2")
	fx.requireNoTrace()
	began := time.Now()
	c.Signal(syscall.SIGTERM)
	c.expect("stopping")
	c.Send("release")
	require.Zero(t, c.ExitCode(), "exit code")
	require.Less(t, time.Since(began), 20*time.Second, "the default of DrainTimeout")
	fx.requireEffects(all[:3]...)
	fx.q.requireReady(7)

	k := fx.start(fx.workerConfig())
	fx.requireSettled(all...)
	k.stop()
	fx.q.requireReady(0)
	require.Zero(t, fx.log.count(lineDuplicate), "what was committed was acknowledged, too")
}

// Not parallel: nothing else may start or end a goroutine.
func TestNoGoroutineIsLeftWhenRunReturns(t *testing.T) {
	fx := newFixture(t)
	all := ids("m", 10)
	fx.q.send(all...)
	fx.requireNoTrace() // opens the test's own connection
	before := goleak.IgnoreCurrent()

	begun, finish := make(chan struct{}, 3), make(chan struct{})
	effect := fx.effect()
	p := fx.workerConfig()
	p.Workers = 3
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		begun <- struct{}{}
		fx.hold(finish)
		return effect(ctx, tx, m)
	})
	k := fx.start(p)
	for range 3 {
		await(t, "a handler begins", begun)
	}
	k.cancel()
	poll.Until(t, "draining", func() bool { return k.Health().State == consumer.Draining })
	close(finish)
	require.NoError(t, k.wait())
	k.pool.Close()
	goleak.VerifyNone(t, before)
	require.Equal(t, consumer.Stopped, k.Health().State)
	fx.requireEffects(all[:3]...)
	fx.q.requireReady(7)
}

func TestHandlerPastDrainTimeoutIsDeliveredAgain(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.q.send("a")
	begun := make(chan struct{})
	cause := make(chan error, 1)
	effect := fx.effect()
	p := fx.workerConfig()
	p.DrainTimeout = 50 * time.Millisecond
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		err := effect(ctx, tx, m)
		close(begun)
		<-ctx.Done()
		cause <- context.Cause(ctx)
		return err // nil, and yet nothing may be committed
	})
	k := fx.start(p)
	await(t, "the handler begins", begun)
	k.stop()
	require.ErrorIs(t, <-cause, consumer.ErrDrainTimeout)
	fx.requireNoTrace()
	fx.q.requireReady(1)

	k = fx.start(fx.workerConfig())
	fx.requireSettled("a")
	k.stop()
	fx.requireNoAttemptCounted()
}

func TestShutdownOfSlowHandlersSetsNothingAside(t *testing.T) {
	t.Parallel()
	const n = 50
	s := privatePostgreSQL(t) // the shared one has no 50 connections left
	fx := newFixtureOn(t, s.URL(), amqpURL(t))
	all := ids("m", n)
	fx.q.send(all...)
	begun := make(chan struct{}, n)
	effect := fx.effect()
	p := fx.fastRetryConfig()
	p.Workers, p.Attempts, p.DrainTimeout = n, 1, 10*time.Millisecond
	p.RetryLater = []time.Duration{0}
	p.Pool = func(c *pgxpool.Config) { c.MaxConns = n + 1 }
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if err := effect(ctx, tx, m); err != nil {
			return err
		}
		begun <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	})
	k := fx.start(p)
	for range n {
		await(t, "all handlers are at work", begun)
	}
	k.stop()
	fx.requireNoTrace()
	require.Zero(t, fx.setAside())
	require.Zero(t, fx.log.count(lineAside))
	fx.q.requireReady(n)

	p.Handler, p.DrainTimeout = effect, 0
	k = fx.start(p)
	fx.requireSettled(all...)
	k.stop()
	fx.requireNoAttemptCounted()
	require.Zero(t, fx.setAside())
	fx.q.requireReady(0)
}
