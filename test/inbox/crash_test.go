package inbox_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Network failures never count as crashes.
func TestCrashLoopOutagesAreNoCrash(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.CrashLimit = 2
	b.cfg.Probe = consumer.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}
	b.cfg.Source = redeliveringSource{b.broker, func(*consumer.Message) bool { return true }}
	begun := make(chan *faultproxy.Proxy)
	finish := make(chan bool)
	for range 2 {
		proxy, through := faultproxy.InFrontOf(t, pgtest.URL(t))
		pool, err := pgxpool.New(b.ctx, through)
		require.NoError(t, err)
		t.Cleanup(pool.Close)
		b.cfg.Inbox, err = inbox.NewWithConfig(pool, inbox.Config{Schema: b.Schema})
		require.NoError(t, err)
		b.cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			begun <- proxy
			if !<-finish {
				return errHandler
			}
			return b.record(ctx, tx, []*consumer.Message{m})
		})
		b.start()
	}
	b.broker.Publish(sample("m1"))
	var before *faultproxy.Proxy
	for range 6 {
		var proxy *faultproxy.Proxy
		for proxy == nil {
			select {
			case proxy = <-begun:
			case <-time.After(time.Second):
				if before != nil { // the other was still busy with its lost stream, and the message came back
					before.Accept()
				}
			case <-b.ctx.Done():
				require.Fail(t, "not handled", b.Int(t, "select count(*) from %s.failed_messages where reason = 'crash'"))
			}
		}
		if before != nil {
			before.Accept()
		}
		proxy.Refuse()
		proxy.Cut()
		b.broker.Disconnect()
		finish <- false
		before = proxy
	}
	<-begun
	finish <- true
	before.Accept()
	require.NoError(t, b.broker.Drained(b.ctx))
	b.requireAside(0)
	b.requireEffects(1)
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.begun_attempts") == 0 }, waitTimeout, tick)
}

// A handler that ignores cancellation forces a process exit. Its message must not do that to every later
// process.
func TestHandlerThatNeverReturns(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.CrashLimit = 2
	b.cfg.DrainTimeout, b.cfg.AbandonTimeout = 10*time.Millisecond, 10*time.Millisecond
	b.cfg.Source = redeliveringSource{b.broker, func(*consumer.Message) bool { return true }}
	begun, end := make(chan struct{}), make(chan struct{})
	b.handle = func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		if m.ID == "hangs" {
			begun <- struct{}{}
			<-end
		}
		return nil
	}
	b.broker.Publish(sample("hangs"), sample("works"))
	for range b.cfg.CrashLimit {
		runner, err := consumer.New(b.cfg)
		require.NoError(t, err)
		ctx, stop := context.WithCancel(b.ctx)
		done := make(chan error, 1)
		go func() { done <- runner.Run(ctx) }()
		<-begun
		stop()
		require.ErrorContains(t, <-done, "Config.AbandonTimeout")
		end <- struct{}{}
	}
	b.cfg.DrainTimeout, b.cfg.AbandonTimeout = 0, 0 // this runner must shut down gracefully
	b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	b.requireAside(1)
	require.Equal(t, "crash", b.reason("hangs"))
	b.requireEffectsBut(1)
}

// After a BatchHandler hangs, each message of the batch runs separately to find the cause.
func TestBatchHandlerThatNeverReturns(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.CrashLimit, b.cfg.MaxBatch, b.cfg.Workers = 2, 5, 1
	b.cfg.DrainTimeout, b.cfg.AbandonTimeout = 10*time.Millisecond, 10*time.Millisecond
	b.cfg.Source = redeliveringSource{b.broker, func(*consumer.Message) bool { return true }}
	begun, end := make(chan int), make(chan struct{})
	b.cfg.Handler = nil
	b.cfg.Batch = consumer.BatchHandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
		if ms[len(ms)-1].ID == "hangs" {
			begun <- len(ms)
			<-end
		}
		return b.record(ctx, tx, ms)
	})
	b.broker.Publish(sample("m1"), sample("m2"), sample("m3"), sample("m4"), sample("hangs"))
	for _, size := range []int{5, 1} {
		runner, err := consumer.New(b.cfg)
		require.NoError(t, err)
		ctx, stop := context.WithCancel(b.ctx)
		done := make(chan error, 1)
		go func() { done <- runner.Run(ctx) }()
		require.Equal(t, size, <-begun)
		stop()
		require.ErrorContains(t, <-done, "Config.AbandonTimeout")
		end <- struct{}{}
	}
	b.cfg.DrainTimeout, b.cfg.AbandonTimeout = 0, 0 // this runner must shut down gracefully
	b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	b.requireAside(1)
	require.Equal(t, "crash", b.reason("hangs"))
	b.requireEffectsBut(1)
}

// runtime.Goexit stops the runner on every redelivery.
func TestHandlerThatAlwaysEndsItsGoroutine(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.CrashLimit = 2
	b.cfg.Source = redeliveringSource{b.broker, func(*consumer.Message) bool { return true }}
	b.handle = func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		if m.ID == "exits" {
			runtime.Goexit()
		}
		return nil
	}
	b.broker.Publish(sample("exits"), sample("works"))
	for range b.cfg.CrashLimit {
		runner, err := consumer.New(b.cfg)
		require.NoError(t, err)
		require.ErrorContains(t, runner.Run(b.ctx), "runtime.Goexit")
		require.Empty(t, runner.Health().Overdue)
	}
	b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	b.requireAside(1)
	require.Equal(t, "crash", b.reason("exits"))
	b.requireEffectsBut(1)
}

// A redelivery to another runner while the handler still runs does not count as a crash.
func TestCrashLoopLostStreamIsNoCrash(t *testing.T) {
	b := newRunnerFixture(t)
	b.cfg.Attempts = 2
	b.cfg.Source = redeliveringSource{b.broker, func(*consumer.Message) bool { return true }}
	begun, finish := make(chan struct{}), make(chan error)
	b.handle = func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
		begun <- struct{}{}
		select {
		case err := <-finish:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	b.broker.Publish(sample("m1"))
	b.start()
	<-begun
	b.start()
	b.broker.Disconnect()
	require.Eventually(t, func() bool {
		return b.Int(t, "select count(*) from pg_stat_activity where wait_event_type = 'Lock' and query like '%%s%'") > 0
	}, waitTimeout, tick, "the other runner waits for the claim")
	require.Equal(t, 1, b.Int(t, "select attempts from %s.begun_attempts"), "which is no attempt")
	finish <- errHandler
	<-begun
	finish <- nil
	require.NoError(t, b.broker.Drained(b.ctx))
	b.requireAside(0)
	b.requireEffects(1)
}
