package consumer_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

func onTopic(topic, key, id string) *message {
	m := keyed(key, id)
	m.Topic = topic
	return m
}

// storeDue puts ms into failed_messages, due now.
func storeDue(t *testing.T, in *asideInbox, ms ...*message) {
	for _, m := range ms {
		_, err := in.SetAside(t.Context(), "billing", consumer.Failure{Message: m, Attempts: 3})
		require.NoError(t, err)
	}
}

func TestManualPauseFromAHandler(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if m.ID == "m1" {
				f.runner.Pause()
			}
			return effect(ctx, tx, m)
		})
		f.broker.Publish(msgs(5)...)
		f.start()
		f.broker.Disconnect() // the pause applies to the next stream too
		advance(5 * time.Minute)
		require.Equal(t, ids(msgs(2)), f.inbox.committed())
		h := f.runner.Health()
		require.Equal(t, consumer.Paused, h.State)
		require.Equal(t, 3, h.Streams[0].Held)
		f.runner.Resume()
		require.True(t, f.runner.Health().OK())
		f.finish()
		require.Equal(t, ids(msgs(5)), f.inbox.committed())
	})
}

// An operator who is told that no handler runs may stop the database, so none may begin afterwards.
//
// Guarantee: C12.
func TestNoHandlerBeginsAfterAPause(t *testing.T) {
	requireWaitsForResume := func(t *testing.T, f *fixture) {
		var runs atomic.Int32
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			runs.Add(1)
			return effect(ctx, tx, m)
		})
		f.start()
		advance(time.Minute)
		require.Equal(t, consumer.Paused, f.runner.Health().State)
		require.Zero(t, runs.Load())
		f.runner.Resume()
		advance(5 * time.Second)
		require.Len(t, f.inbox.committed(), 1)
	}
	t.Run("during the claim", func(t *testing.T) {
		onBoth(t, func(t *testing.T, f *fixture) {
			pause := sync.OnceFunc(func() { f.runner.Pause() })
			f.inbox.failWith(func(at stage, _ *message) error {
				if at == atClaim {
					pause()
				}
				return nil
			})
			f.broker.Publish(msgs(1)...)
			requireWaitsForResume(t, f)
		})
	})
	t.Run("after a stored message was admitted", func(t *testing.T) {
		onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
			f.cfg.RateLimit = unlimited{onAllow: sync.OnceFunc(func() { f.runner.Pause() })}
			storeDue(t, in, msgs(1)...)
			requireWaitsForResume(t, f)
		})
	})
}

// unlimited is a RateLimiter that always has a token.
type unlimited struct{ onAllow func() }

func (unlimited) Wait(context.Context) error { return nil }

func (u unlimited) Allow() bool {
	u.onAllow()
	return true
}

func TestManualPauseOutlastsAnOutage(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.inbox.failAll(consumer.ErrOutage)
		f.broker.Publish(msgs(3)...)
		f.start()
		f.runner.Pause()
		f.inbox.failAll(nil)
		advance(time.Minute)
		require.NoError(t, f.end())
		require.Empty(t, f.inbox.committed())
		require.Len(t, f.unacknowledged(), 3)
	})
}

func TestManualPauseOfATopic(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.MaxBatch = 10
		f.start()
		f.runner.Pause("refunds")
		storeDue(t, in, onTopic("refunds", "", "retry"))
		f.broker.Publish(onTopic("orders", "k", "a"), onTopic("refunds", "k", "b"), onTopic("orders", "k", "c"), onTopic("orders", "l", "d"))
		advance(5*time.Minute + time.Nanosecond)
		require.Equal(t, []string{"a", "d"}, in.committed())
		h := f.runner.Health()
		require.True(t, h.OK(), h.Reason)
		require.Equal(t, []string{"refunds"}, h.PausedTopics)
		f.runner.Resume("refunds")
		advance(time.Minute)
		require.Equal(t, []string{"a", "d", "b", "c", "retry"}, in.committed())
	})
}

// tokens is a RateLimiter that the test refills. A value other than nil is an error of Wait.
type tokens chan error

func (c tokens) add(n int) {
	for range n {
		c <- nil
	}
}

func (c tokens) Wait(ctx context.Context) error {
	select {
	case err := <-c:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c tokens) Allow() bool {
	select {
	case err := <-c:
		return err == nil
	default:
		return false
	}
}

func TestRateLimitWaitsOutsideTheTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		limit := make(tokens, 10)
		f.cfg.RateLimit, f.cfg.MaxBatch = limit, 100
		for _, m := range msgs(10) {
			f.broker.Publish(keyed("k", m.ID))
		}
		limit <- errors.New("the limiter's store is unavailable")
		limit.add(3)
		f.start()
		advance(5 * time.Minute)
		require.Equal(t, ids(msgs(3)), f.inbox.committed())
		require.Equal(t, 1, f.inbox.sessions(), "one batch")
		require.Empty(t, f.inbox.violations(), "no connection is held")
		require.Contains(t, f.runner.Health().Reason, "Config.RateLimit")

		limit.add(4)
		advance(time.Second)
		stopped := time.Now()
		require.NoError(t, f.end())
		require.Zero(t, time.Since(stopped))
		require.Equal(t, ids(msgs(7)), f.inbox.committed())
	})
}

func TestRateLimitCoversDelayedRetries(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		limit := make(tokens, 10)
		f.cfg.RateLimit, f.cfg.Workers = limit, 3
		limit.add(2)
		f.start()
		advance(time.Minute)
		require.Len(t, limit, 2, "idle polls use no token")
		storeDue(t, in, msgs(5)...)
		advance(time.Minute)
		require.Len(t, in.committed(), 2)
		require.Equal(t, 3, in.setAside()[0].Attempts)
		limit.add(3)
		advance(time.Minute)
		require.Len(t, in.committed(), 5)
	})
}

// Guarantee: C3.
func TestDelayedRetriesRunConcurrently(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Workers, f.cfg.MaxTransactions = 8, 5
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if m.ID != "new" {
				time.Sleep(10 * time.Second)
			}
			return effect(ctx, tx, m)
		})
		storeDue(t, in, msgs(40)...)
		f.start()
		f.broker.Publish(msg("new"))
		advance(time.Millisecond)
		require.Equal(t, []string{"new"}, in.committed(), "one transaction is left to new messages")
		advance(100 * time.Second)
		require.Len(t, in.committed(), 41)
	})
}

func TestDelayedRetriesPollOnceForAllWorkers(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		var polls atomic.Int64
		in.failWith(func(s stage, _ *message) error {
			if s == atTake {
				polls.Add(1)
				return nil
			}
			return map[stage]error{atStatement: consumer.ErrContention}[s]
		})
		f.cfg.Workers = 8
		f.start()
		advance(100 * time.Second)
		require.InDelta(t, 100, polls.Swap(0), 15)
		storeDue(t, in, msgs(3)...)
		advance(2 * time.Second)
		require.Less(t, polls.Load(), int64(40), "messages that stay due cause no busy loop")
	})
}

// checkedBy is a source with a custom startup check.
type checkedBy struct {
	consumer.Source
	check func(context.Context) error
}

func (s checkedBy) Check(ctx context.Context, _ consumer.Plan) error { return s.check(ctx) }

func TestWaitAtStart(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		began := time.Now()
		f.cfg.WaitAtStart = true
		f.cfg.Source = checkedBy{f.broker, func(ctx context.Context) error {
			switch waited := time.Since(began); {
			case waited < time.Hour:
				return consumer.ErrOutage
			case waited < 2*time.Hour: // no response at all
				<-ctx.Done()
			}
			return ctx.Err()
		}}
		f.broker.Publish(msg("a"))
		f.start()
		advance(90 * time.Minute)
		require.Equal(t, consumer.Starting, f.runner.Health().State)
		f.finish()

		f.cfg.Source = checkedBy{f.broker, func(context.Context) error { return errors.New("wrong password") }}
		f.start()
		require.ErrorContains(t, f.wait(), "wrong password")
	})
}
