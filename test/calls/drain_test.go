package calls

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/steps"
)

func withShortDrain(c *config) { c.DrainTimeout = time.Millisecond }

// A Kafka rebalance ends the streams of a replica that keeps running.
func TestLostStreamLetsItsCallsFinish(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	r := f.newReplica()
	var canceled atomic.Bool
	call := func(ctx context.Context, key string) (string, error) {
		f.calls.Add(1)
		r.source.Disconnect()
		// Only time can show that no cancellation follows. A slow machine can miss a defect, but not report one.
		canceled.Store(poll.Within(time.Second, func() bool { return ctx.Err() != nil }))
		return key, ctx.Err()
	}
	r.start(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if _, err := steps.Do(ctx, r.steps.FromContext(ctx), "charge", call, steps.WithoutKeys()); err != nil {
			return err
		}
		return f.book(ctx, tx, m.ID)
	}, withShortDrain)
	r.send("a")
	r.awaitSettled()
	require.False(t, canceled.Load())
	f.expectBookings("a")
	require.EqualValues(t, 1, f.calls.Load())
}

// checkedSource records the plan of its runner.
type checkedSource struct {
	consumer.Source
	plans chan consumer.Plan
}

func (s checkedSource) Unwrap() consumer.Source { return s.Source }

func (s checkedSource) Check(_ context.Context, p consumer.Plan) error {
	s.plans <- p
	return nil
}

func TestSourceLearnsHowLongALostStreamDrains(t *testing.T) {
	t.Parallel()
	for handlerTimeout, want := range map[time.Duration]time.Duration{5 * time.Second: 15 * time.Second, 20 * time.Second: 20 * time.Second, time.Hour: 30 * time.Second} {
		r := newFixture(t).newReplica()
		source := checkedSource{r.source, make(chan consumer.Plan, 1)}
		r.start(r.charge, func(c *config) {
			c.Source = source
			c.HandlerTimeout = handlerTimeout
		})
		require.Equal(t, want, (<-source.plans).DrainTimeout)
	}
}

// The errors of thousands of calls could not be stored in time, and would say nothing that their rows do not.
func TestShutdownStoresNothingForCanceledCallsAndRemovesTheirMarks(t *testing.T) {
	t.Parallel()
	const calls = 50
	f := newFixture(t)
	r := f.newReplica()
	r.start(r.charge, withShortDrain)
	for i := range calls {
		r.send(strconv.Itoa(i))
	}
	f.awaitCalls(calls)
	require.NoError(t, r.stop())
	require.Equal(t, calls, f.count("steps where state = 'started' and revision = 1 and error is null"))
	poll.Until(t, "a mark is removed", func() bool { return f.count("steps where released_by is null") > 0 })
}

func TestBufferBytesLimitsWaitingMessagesButNotCalls(t *testing.T) {
	t.Parallel()
	const size, calls, backlog = 1 << 20, 12, 60
	f := newFixture(t)
	r := f.newReplica()
	var fetched atomic.Int32
	r.start(func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error { return r.step(ctx) }, func(c *config) {
		c.BufferBytes = 2 * size
		c.MessageID = func(m *consumer.Message) (string, error) {
			fetched.Add(1)
			return m.ID, nil
		}
	})
	body := make([]byte, size)
	for i := range backlog {
		r.source.Publish(&consumer.Message{ID: strconv.Itoa(i), Key: []byte(strconv.Itoa(i % calls)), Body: body})
		if i == 0 {
			f.awaitCalls(1) // so that the size of the next fetch follows that of the messages
		}
	}
	f.awaitCalls(calls)
	require.False(t, poll.Within(300*time.Millisecond, func() bool { return fetched.Load() > backlog/2 }), "the buffer exceeds its limit")
	f.respond()
	r.awaitSettled()
}
