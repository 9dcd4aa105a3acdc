package consumer_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// recordingSource is a source and its only stream. It records how messages are settled, and when it closes.
type recordingSource struct {
	messages chan *message
	events   chan string
	err      error // the result of Run
}

func splitRecording(messageIDs ...string) (*consumer.Splitter, *recordingSource) {
	s := &recordingSource{messages: make(chan *message, len(messageIDs)), events: make(chan string, 100)}
	for _, id := range messageIDs {
		s.messages <- onTopic("a", "", id)
	}
	return consumer.Split(s, []string{"a", "b"}, shardByTopic), s
}

func (s *recordingSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	err := serve(ctx, s)
	s.events <- "close"
	return errors.Join(err, s.err)
}

func (*recordingSource) Name() string    { return "recording" }
func (s *recordingSource) Stopped(error) { s.events <- "stopped" }

func (s *recordingSource) Next(ctx context.Context, _ int) ([]*message, error) {
	select {
	case m := <-s.messages:
		return []*message{m}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *recordingSource) Ack(_ context.Context, ms ...*message) error { return s.record("ack ", ms) }

func (s *recordingSource) Release(_ context.Context, ms ...*message) error {
	return s.record("release ", ms)
}

func (s *recordingSource) record(action string, ms []*message) error {
	for _, m := range ms {
		s.events <- action + m.ID
	}
	return nil
}

// recorded returns the events since its last call.
func (s *recordingSource) recorded() (events []string) {
	synctest.Wait()
	for len(s.events) > 0 {
		events = append(events, <-s.events)
	}
	return events
}

// shardRun stands in for the runner of a shard. After stop, it takes a second to drain.
type shardRun struct {
	streams chan consumer.Stream
	stop    func()
	done    chan struct{}
	err     error
}

func runShard(t *testing.T, source consumer.Source) *shardRun {
	ctx, stop := context.WithCancel(t.Context())
	r := &shardRun{streams: make(chan consumer.Stream, 1), stop: stop, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.err = source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
			r.streams <- s
			<-ctx.Done()
			time.Sleep(time.Second)
			return nil
		})
	}()
	t.Cleanup(func() { <-r.done })
	synctest.Wait()
	return r
}

func TestSplitSettlesEachMessageOnceAndAsAsked(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		split, source := splitRecording("done", "undone")
		stream := <-runShard(t, split.Source("a")).streams
		ms, err := stream.Next(t.Context(), 2)
		require.NoError(t, err)
		require.NoError(t, stream.Ack(t.Context(), ms[0]))
		require.Implements(t, (*consumer.Releaser)(nil), stream)
		require.NoError(t, stream.(consumer.Releaser).Release(t.Context(), ms[1]))
		require.Error(t, stream.Ack(t.Context(), ms[1]))
		require.Equal(t, []string{"ack done", "release undone"}, source.recorded())
	})
}

func TestSplitHandsAShardOverAfterItHasDrained(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		split, _ := splitRecording("first", "second")
		runShard(t, split.Source("b"))
		previous := runShard(t, split.Source("a"))
		stream := <-previous.streams
		held, err := stream.Next(t.Context(), 1)
		require.NoError(t, err)
		previous.stop()
		synctest.Wait()
		assert.False(t, syncutil.Closed(previous.done), "Run has returned before its stream has drained")

		successor := <-runShard(t, split.Source("a")).streams
		ms, err := successor.Next(t.Context(), 2)
		require.NoError(t, err)
		require.Equal(t, []string{"first", "second"}, ids(ms))
		require.True(t, ms[0].Redelivered)
		require.Error(t, stream.Ack(t.Context(), held...), "the message belongs to the successor")
	})
}

func TestSplitReopensItsSourceAfterTheLastShardHasDrained(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		split, source := splitRecording()
		source.err = errors.New("the last commit failed")
		last := runShard(t, split.Source("a"))
		last.stop()
		require.Empty(t, source.recorded())

		next := runShard(t, split.Source("b"))
		advance(time.Minute)
		require.Equal(t, []string{"close"}, source.recorded())
		require.ErrorIs(t, last.err, source.err)
		require.Len(t, next.streams, 1)
	})
}

func TestSplitReportsAStopAfterAllShards(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		split, source := splitRecording()
		split.Source("a").(consumer.StopListener).Stopped(nil)
		require.Empty(t, source.recorded())
		split.Source("b").(consumer.StopListener).Stopped(nil)
		require.Equal(t, []string{"stopped"}, source.recorded())
	})
}

func TestSplitRepeatsTheCheckUntilItSucceeds(t *testing.T) {
	_, source := splitRecording()
	result := consumer.ErrOutage
	checker := oneShard(checkedBy{source, func(context.Context) error { return result }}).(consumer.Checker)
	for range 2 {
		require.Error(t, checker.Check(t.Context(), consumer.Plan{}))
	}
	result = nil
	require.NoError(t, checker.Check(t.Context(), consumer.Plan{}))
	result = errors.New("a running source was checked")
	require.NoError(t, checker.Check(t.Context(), consumer.Plan{}))
}

func TestSplitHoldsNothingBehindAMessageWithoutAKey(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, _ := twoShards(t, shardByTopic)
		a.broker.Publish(onTopic("unknown", "", "held"), onTopic("a", "", "free"))
		a.start()
		advance(time.Minute)
		require.Equal(t, []string{"free"}, a.inbox.committed())
	})
}

type planRecorder struct {
	consumer.Source
	plan consumer.Plan
}

func (r *planRecorder) Check(_ context.Context, p consumer.Plan) error {
	r.plan = p
	return nil
}

func TestSplitIsRunningWhileAnyShardIs(t *testing.T) {
	var source planRecorder
	split := consumer.Split(&source, []string{"a", "b"}, shardByTopic)
	for shard, health := range map[string]consumer.Health{"a": {State: consumer.Running}, "b": {State: consumer.Starting}} {
		plan := consumer.Plan{Health: func() consumer.Health { return health }}
		require.NoError(t, split.Source(shard).(consumer.Checker).Check(t.Context(), plan))
	}
	require.Equal(t, consumer.Running, source.plan.Health().State)

	for state, wantPaused := range map[consumer.State]bool{consumer.Stalled: false, consumer.Paused: false, consumer.Starting: true} {
		for _, paused := range []string{"a", "b"} {
			for _, shard := range []string{"a", "b"} {
				health := consumer.Health{State: state}
				if shard == paused {
					health = consumer.Health{State: consumer.Paused, PausedByOperator: true}
				}
				plan := consumer.Plan{Health: func() consumer.Health { return health }}
				require.NoError(t, split.Source(shard).(consumer.Checker).Check(t.Context(), plan))
			}
			require.Equal(t, wantPaused, source.plan.Health().PausedByOperator, "shard %s is paused, and the other is %s", paused, state)
		}
	}
}
