package kafkagroup

import (
	"context"
	"strconv"
	"strings"
	"testing"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The partitions have more batches than the budget holds, and none of them advances until each has delivered a message.
// Some therefore have to drop their records.
//
// Guarantee: B1.
func TestPartitionsThatGiveTheirRecordsBackLoseNone(t *testing.T) {
	t.Parallel()
	const partitions, batches, perBatch = 12, 2, 8
	for _, client := range []string{"kafka", "franz"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
			padding := strings.Repeat(" ", 512<<10)
			for p := range partitions {
				for b := range batches {
					var ms []kafkago.Message
					for i := range perBatch {
						ms = append(ms, kafkago.Message{Value: []byte(strconv.Itoa(b*perBatch+i) + padding)})
					}
					topic.Write(p, kafkago.Snappy, ms...)
				}
			}
			source := newClient(t, client, topic, topic.Name)
			firsts, rest := make(chan error, partitions), make(chan []int64, partitions)
			allBegun := make(chan struct{})
			run(t, source, func(s consumer.Stream, next func() *consumer.Message) {
				var offsets []int64
				for len(offsets) < batches*perBatch {
					m := next()
					if m == nil {
						return
					}
					offsets = append(offsets, m.Raw.(*kafka.Record).Offset)
					err := s.Ack(t.Context(), m)
					if len(offsets) == 1 {
						firsts <- err
						select {
						case <-allBegun:
						case <-t.Context().Done():
						}
					}
				}
				rest <- offsets
			})
			poll.Equal(t, "the partitions that have delivered", partitions, func() int { return len(firsts) })
			close(allBegun)
			poll.Equal(t, "the partitions that have ended", partitions, func() int { return len(rest) })
			for range partitions {
				require.NoError(t, <-firsts)
				for i, offset := range <-rest {
					require.EqualValues(t, i, offset)
				}
			}
		})
	}
}

// run calls read for each stream of source until the test ends. next returns nil at the end of the stream.
func run(t *testing.T, source consumer.Source, read func(s consumer.Stream, next func() *consumer.Message)) {
	ended := make(chan error, 1)
	go func() {
		ended <- source.Run(t.Context(), func(ctx context.Context, s consumer.Stream) error {
			read(s, func() *consumer.Message {
				ms, _ := s.Next(ctx, 1)
				if len(ms) == 0 {
					return nil
				}
				return ms[0]
			})
			<-ctx.Done()
			return nil
		})
	}()
	t.Cleanup(func() { require.NoError(t, <-ended) })
}
