package franz_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/readahead"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestPausedBacklogStaysWithinTheDocumentedMemory(t *testing.T) {
	const partitions = 32
	each := testmain.Size(8, 32)
	// The codecs compress by 1, 20 and thousands to one.
	for _, codec := range testmain.Size([]kafkago.Compression{kafkago.Zstd}, []kafkago.Compression{0, kafkago.Snappy, kafkago.Zstd}) {
		topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
		topic.WriteLarge(partitions, each, codec, 0)
		backlog := kafkatest.Backlog{Partitions: partitions, Messages: partitions * each, BufferBytes: partitions << 20, Pause: 2 * time.Second}
		backlog.Expected = backlog.BufferBytes + readahead.Bytes + kafkatest.LargeMessage*partitions/2
		assert.Less(t, kafkatest.HeapDuringPause(t, newSource(t, config(topic)), backlog), backlog.Expected, codec)
	}
}

// A partition that resumes waits for the long poll of the idle ones, so what it reads ahead limits its throughput.
func TestBusyPartitionAmongIdleOnesReadsAheadBeyondItsShare(t *testing.T) {
	t.Parallel()
	const partitions, batches = 64, 12
	topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
	for range batches {
		topic.Write(0, kafkago.Snappy, kafkago.Message{Value: []byte(strings.Repeat(" ", 256<<10))})
	}
	var fetched fetchedOffset
	source := newSource(t, config(topic, kgo.WithHooks(&fetched)))
	ended := make(chan error, 1)
	go func() {
		ended <- source.Run(t.Context(), func(ctx context.Context, _ consumer.Stream) error {
			<-ctx.Done()
			return nil
		})
	}()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	poll.Equal(t, "the last fetched offset", int64(batches-1), fetched.Load)
}

// fetchedOffset is the offset of the record that a client has fetched last.
type fetchedOffset struct{ atomic.Int64 }

func (f *fetchedOffset) OnFetchRecordBuffered(r *kgo.Record) { f.Store(r.Offset) }
