package checkpoint_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
)

const (
	subscriber = "billing"
	stored     = 3 // the checkpoint in the database
	committed  = 6 // the group's offset
)

// startingSource only starts its partition. It replaces Kafka, where a test cannot wait for a series to grow old.
type startingSource struct {
	assignment checkpoint.Assignment
	offset     atomic.Int64 // zero until the partition has started
}

func (*startingSource) Traits() consumer.Traits { return consumer.Traits{Rewinds: true} }

func (s *startingSource) Run(ctx context.Context, _ func(context.Context, consumer.Stream) error) error {
	if tracker, err := checkpoint.Attach(ctx).Start(ctx, s.assignment); err == nil {
		defer tracker.Close()
		s.offset.Store(tracker.Offset())
	}
	<-ctx.Done()
	return nil
}

// loss has the three ages that limit how old lost work can be.
type loss struct{ checkpoint, series, firstMessage time.Duration }

// rewindsByItself starts a worker after l, and reports whether it goes back without asking an operator.
func rewindsByItself(t *testing.T, limit time.Duration, l loss) bool {
	db := pgtest.New(t)
	in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
	require.NoError(t, err)
	partition := checkpoint.Partition{Group: subscriber, Topic: "payments"}
	series := time.Now().Add(-l.series).UnixMicro()
	store := in.Checkpoints(subscriber)
	server, _, err := store.Load(t.Context(), nil)
	require.NoError(t, err)
	_, err = store.Open(t.Context(), partition)
	require.NoError(t, err)
	require.NoError(t, store.Advance(t.Context(), server, []checkpoint.Update{{Partition: partition, Series: series, Offset: stored}}))
	db.MustExec(t, "update %s.checkpoints set saved_at = saved_at - $1::interval", l.checkpoint)

	produced := time.Now().Add(-l.firstMessage)
	source := &startingSource{assignment: checkpoint.Assignment{
		Partition: partition,
		Committed: committed,
		Mark:      checkpoint.MarkOf(subscriber, partition, series, committed),
		FirstOffset: func(_ context.Context, at time.Time) (int64, error) {
			if at.After(produced) {
				return stored + 1, nil
			}
			return stored, nil
		},
		EndOffset: func(context.Context) (int64, error) { return committed, nil },
	}}
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: subscriber, Source: source, Inbox: in, RewindLimit: limit, Logger: slog.New(slog.DiscardHandler),
		Handler: consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return nil }),
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- runner.Run(ctx) }()
	defer func() {
		cancel()
		assert.NoError(t, <-result)
	}()
	poll.Until(t, "the worker starts the partition or asks", func() bool {
		return source.offset.Load() != 0 || db.Int(t, "select count(*) from %s.checkpoints where rewind_note ~ 'Config.RewindLimit'") == 1
	})
	return source.offset.Load() == stored
}

func TestRewindIsAutomaticOnlyWithinRewindLimit(t *testing.T) {
	t.Parallel()
	const old = 1000 * time.Hour
	for setting, limit := range map[time.Duration]time.Duration{0: time.Hour, 20 * time.Hour: 20 * time.Hour} {
		inside, outside := limit-2*time.Minute, limit+time.Second
		for name, c := range map[string]struct {
			loss      loss
			automatic bool
		}{
			"a recent checkpoint": {loss{inside, old, old}, true},
			"a recent series":     {loss{old, inside, old}, true},
			"a recent message":    {loss{old, old, inside}, true},
			"nothing recent":      {loss{outside, outside, outside}, false},
		} {
			t.Run(limit.String()+" and "+name, func(t *testing.T) {
				t.Parallel()
				require.Equal(t, c.automatic, rewindsByItself(t, setting, c.loss))
			})
		}
	}
}
