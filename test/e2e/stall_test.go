package e2e

import (
	"context"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// stalling configures a worker with short timeouts and a proxy in front of the database.
func (fx *fixture) stalling() (*faultproxy.Proxy, workerConfig) {
	proxy, through := faultproxy.InFrontOf(fx.t, fx.databaseURL)
	context.AfterFunc(fx.t.Context(), proxy.Resume) // or a failed test would not end
	p := fx.workerConfig()
	p.DatabaseURL = through
	p.HandlerTimeout = time.Second
	p.InboxConfig.LockTimeout = 200 * time.Millisecond
	p.InboxConfig.ClaimTimeout = 500 * time.Millisecond
	p.InboxConfig.CommitTimeout = 500 * time.Millisecond
	return proxy, p
}

func TestNetworkToPostgreSQLStallsUnderLoad(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	proxy, p := fx.stalling()
	p.Workers, p.HandlerTimeout = 4, 2*time.Second
	effect, stalled := fx.slowEffect(2*time.Millisecond), make(chan struct{})
	stall := sync.OnceFunc(func() { proxy.Stall(); close(stalled) })
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "m30" {
			defer stall()
		}
		return effect(ctx, tx, m)
	})
	all := ids("m", 400)
	fx.q.send(all...)
	k := fx.start(p)
	await(t, "the network stalls under load", stalled)
	k.staysPaused(2 * time.Second)
	require.Less(t, fx.db.Processed(t), len(all), "all done before the stall: no test of it")
	proxy.Resume()
	fx.requireSettled(all...)
	poll.Until(t, "the worker has resumed", func() bool { return k.Health().OK() })
	rabbitFeed{fx}.stopDrained(k)
	fx.requireNoAttemptCounted()
}

// The handler timeout expires first, but a stalled network must not count as a failed attempt.
func TestNetworkToPostgreSQLStallsUnderAHandler(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	proxy, p := fx.stalling()
	effect := fx.effect()
	stalled := make(chan struct{})
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		select {
		case <-stalled:
		default:
			proxy.Stall()
			close(stalled)
		}
		return effect(ctx, tx, m)
	})
	fx.q.send("a")
	k := fx.start(p)
	await(t, "the handler finds the network stalled", stalled)
	k.staysPaused(500 * time.Millisecond)
	fx.requireNoTrace()
	proxy.Resume()
	fx.requireSettled("a")
	rabbitFeed{fx}.stopDrained(k)
	fx.requireNoAttemptCounted()
}

// A handler timeout during a pause is not a failed attempt, even if the database has recovered by then.
func TestHandlerTimeoutAfterNetworkRecoveryCountsNoAttempt(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	proxy, p := fx.stalling()
	p.Workers, p.HandlerTimeout = 2, 2*time.Second
	effect := fx.effect()
	begun, stalled, timedOut := make(chan struct{}), make(chan struct{}), make(chan struct{})
	begin := sync.OnceFunc(func() { close(begun) })
	stall := sync.OnceFunc(func() { proxy.Stall(); close(stalled) })
	ended := sync.OnceFunc(func() { close(timedOut) })
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "pauses" { // its commit detects the outage
			fx.hold(begun)
			defer stall()
			return effect(ctx, tx, m)
		}
		begin()
		fx.hold(stalled)
		defer ended()
		return effect(ctx, tx, m)
	})
	fx.q.send("times out", "pauses")
	k := fx.start(p)
	await(t, "the handler times out", timedOut)
	poll.Until(t, "the worker is paused", func() bool { return k.Health().State == consumer.Paused })
	proxy.Resume()
	fx.requireSettled("times out", "pauses")
	rabbitFeed{fx}.stopDrained(k)
	fx.requireNoAttemptCounted()
}

// The commit times out with an unknown outcome, and reaches the server later.
func TestNetworkToPostgreSQLStallsAtTheCommit(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	proxy, p := fx.stalling()
	p.InboxConfig.ClaimTimeout = 5 * time.Second // or the retry poller may detect the stall first
	p.HandlerTimeout = 0
	effect := fx.effect()
	stalled := make(chan struct{})
	stallOnce := sync.OnceFunc(func() {
		proxy.Stall()
		close(stalled)
	})
	p.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		err := effect(ctx, tx, m)
		if m.ID == "stalled" {
			stallOnce()
		}
		return err
	})
	k := fx.start(p)
	fx.q.send("first") // after it, the commit takes no round trip to prepare it
	fx.requireSettled("first")
	fx.q.send("stalled")
	await(t, "the handler has done its work", stalled)
	k.staysPaused(500 * time.Millisecond)
	require.Positive(t, fx.log.count("outcome of the commit unknown"))
	fx.requireEffects("first")
	proxy.Resume()
	fx.requireSettled("first", "stalled")
	poll.Until(t, "the worker has resumed", func() bool { return k.Health().OK() })
	rabbitFeed{fx}.stopDrained(k)
	fx.requireNoAttemptCounted()
}

func TestNetworkToRabbitMQStalls(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	u, err := url.Parse(fx.q.url)
	require.NoError(t, err)
	query := u.Query()
	query.Set("heartbeat", "1")
	u.RawQuery = query.Encode()
	proxy, through := faultproxy.InFrontOf(t, u.String())
	context.AfterFunc(t.Context(), proxy.Resume) // or a failed test would not end
	p := fx.workerConfig()
	p.Workers = 4
	p.Rabbit.URL = through
	p.Rabbit.DialTimeout, p.Rabbit.WriteTimeout, p.Rabbit.CloseTimeout = 500*time.Millisecond, 500*time.Millisecond, 500*time.Millisecond
	p.Handler = fx.slowEffect(5 * time.Millisecond)
	all := ids("m", 400)
	fx.q.send(all...)
	k := fx.start(p)
	poll.Until(t, "the load is under way", func() bool { return fx.db.Processed(t) > 20 })
	proxy.Stall()
	k.staysPaused(time.Second)
	proxy.Resume()
	fx.requireSettled(all...)
	poll.Until(t, "the worker has resumed", func() bool { return k.Health().OK() })
	fx.q.send("after")
	fx.requireSettled(append(all, "after")...)
	// Newer messages may overtake the redeliveries from the lost connection.
	rabbitFeed{fx}.stopDrained(k)
	fx.requireNoAttemptCounted()
}
