package kfake

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/consumer"
)

// Until that commit, the partition's next owner could start at the end.
func TestFranzCommitsTheOldestOffsetBeforeItDelivers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		cluster := newVirtualCluster(t, 1)
		topic := cluster.newTopic(1)
		topic.Send(0, "first")
		topic.CommitAs(0, 5, "ackafter topic-id=another")
		var committed, early atomic.Bool
		cluster.ControlKey(kmsg.OffsetCommit.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			cluster.DropControl()
			cluster.SleepControl(func() { time.Sleep(2 * time.Second) })
			committed.Store(true)
			return nil, nil, false
		})
		source, err := franz.New(franz.Config{Logger: slog.New(slog.DiscardHandler), Options: []kgo.Opt{
			kgo.SeedBrokers(topic.Brokers...), kgo.Dialer(topic.Dial), kgo.ConsumerGroup(topic.Group), kgo.ConsumeTopics(topic.Name),
			kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		}})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		errDelivered := errors.New("a message was delivered")
		err = source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
			if _, err := s.Next(ctx, 1); err != nil {
				return err
			}
			early.Store(!committed.Load())
			time.Sleep(5 * time.Second) // stopping waits for the commit with a mutex, which would stop the simulated clock
			return errDelivered
		})

		require.ErrorIs(t, err, errDelivered)
		require.False(t, early.Load())
	})
}
