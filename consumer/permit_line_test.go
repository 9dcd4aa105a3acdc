package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
)

// withQuietStream adds the stream of another broker to a source.
type withQuietStream struct {
	busy, quiet *memory.Broker
}

type quietStream struct{ consumer.Stream }

func (quietStream) Name() string { return "quiet" }

func (s withQuietStream) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	var sources errgroup.Group
	sources.Go(func() error { return s.busy.Run(ctx, serve) })
	sources.Go(func() error {
		return s.quiet.Run(ctx, func(ctx context.Context, stream consumer.Stream) error { return serve(ctx, quietStream{stream}) })
	})
	return sources.Wait()
}

// A turn of a busy stream is one message, or 20 ms of messages. Ten turns run at once.
func TestQuietStreamWaitsForOneShortTurnOfEachBusyOne(t *testing.T) {
	t.Parallel()
	for handlerTime, limit := range map[time.Duration]time.Duration{
		200 * time.Millisecond: 1500 * time.Millisecond,
		4 * time.Millisecond:   200 * time.Millisecond,
	} {
		t.Run(handlerTime.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				f := newFixture(t)
				f.onStreams(64)
				quiet := memory.New()
				f.cfg.Source = withQuietStream{f.broker, quiet}
				f.cfg.Workers = 10
				f.cfg.MaxTransactions = 10
				f.cfg.Handler = slow(handlerTime)
				f.broker.Publish(msgs(64 * 200)...)
				f.start()
				advance(time.Second)

				sent := time.Now()
				quiet.Publish(msg("quiet"))
				require.NoError(t, quiet.Drained(t.Context()))
				waited := time.Since(sent) - handlerTime
				t.Log("the message waited", waited)
				require.LessOrEqual(t, waited, limit)
			})
		})
	}
}

// A worker that waited with a message would need a session for only that one.
func TestRunningSessionsFinishAShortBacklog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const streams = 12
		f := newFixture(t)
		f.onStreams(streams)
		f.cfg.Workers = 10
		f.cfg.MaxTransactions = 2
		f.cfg.Handler = slow(time.Millisecond)
		f.broker.Publish(msgs(streams * 15)...)
		f.start()
		f.finish()
		require.LessOrEqual(t, f.inbox.sessions(), 4*streams)
	})
}

func TestBacklogsTakeLongTurns(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.onStreams(16)
		f.cfg.Workers = 10
		f.cfg.MaxTransactions = 4
		f.cfg.Handler = slow(4 * time.Millisecond)
		f.broker.Publish(msgs(16 * 1000)...)
		f.start()
		advance(time.Second)
		require.Greater(t, len(f.inbox.committed())/f.inbox.sessions(), 15, "messages per session")
	})
}

// Each of a few retries needs a turn of its own, so long turns of the backlogs would multiply their delay.
func TestRetriesShortenTheTurnsOfBacklogs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.onStreams(64)
		f.cfg.MaxTransactions = 4
		f.cfg.Handler = slow(4 * time.Millisecond)
		f.broker.Publish(msgs(64 * 500)...)
		f.start()
		advance(time.Second)

		for i := range 20 {
			f.inbox.store(consumer.Failure{Message: msg(fmt.Sprint("stored-", i)), Reason: consumer.ReasonFailed, Attempts: 1, RetryIn: time.Millisecond})
		}
		due := time.Now()
		for len(f.inbox.setAside()) > 0 && time.Since(due) < time.Minute {
			advance(100 * time.Millisecond)
		}
		t.Log("the retries took", time.Since(due))
		require.LessOrEqual(t, time.Since(due), 7*time.Second)
	})
}

// New messages need three of the ten transactions. With one turn for each retry, which is four times as long, they would get two.
func TestSlowerRetriesLeaveTransactionsToOneStream(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.cfg.Workers = 10
		f.cfg.MaxTransactions = 10
		succeed := slow(50 * time.Millisecond)
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if !strings.HasPrefix(m.ID, "stored-") {
				return succeed(ctx, tx, m)
			}
			time.Sleep(200 * time.Millisecond)
			return errors.New("status 500")
		})
		for i := range 1000 {
			f.inbox.store(consumer.Failure{Message: msg(fmt.Sprint("stored-", i)), Reason: consumer.ReasonFailed, Attempts: 3, RetryIn: time.Millisecond})
		}
		f.start()
		advance(2 * time.Second)

		for _, m := range msgs(600) {
			f.broker.Publish(m)
			advance(time.Second / 60)
		}
		lastSent := time.Now()
		require.NoError(t, f.broker.Drained(t.Context()))
		require.Less(t, time.Since(lastSent), time.Second)
	})
}

// The quick messages need a quarter of one transaction. With turns of 100 ms, they would get half of that.
func TestQuickStreamKeepsUpBesideSlowOnes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.onStreams(32)
		quick := memory.New()
		f.cfg.Source = withQuietStream{f.broker, quick}
		f.cfg.MaxTransactions = 10
		var started atomic.Int64
		f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
			if strings.HasPrefix(m.ID, "quick-") {
				return slow(5*time.Millisecond)(ctx, tx, m)
			}
			spread := time.Duration(started.Add(1)*37%201) * time.Millisecond
			return slow(400*time.Millisecond+spread)(ctx, tx, m)
		})
		f.broker.Publish(msgs(32 * 100)...)
		f.start()

		for i := range 1500 {
			quick.Publish(msg(fmt.Sprint("quick-", i)))
			advance(20 * time.Millisecond)
		}
		lastSent := time.Now()
		require.NoError(t, quick.Drained(t.Context()))
		require.Less(t, time.Since(lastSent), 3*time.Second)
	})
}
