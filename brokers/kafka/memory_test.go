package kafka_test

import (
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/internal/readahead"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Without compression, the pause also outlasts the group's timeouts.
func TestPausedBacklogStaysWithinTheDocumentedMemory(t *testing.T) {
	const partitions = 32
	each := testmain.Size(8, 24)
	for _, codec := range testmain.Size([]kafkago.Compression{kafkago.Zstd}, []kafkago.Compression{0, kafkago.Snappy, kafkago.Zstd}) {
		topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
		topic.WriteLarge(partitions, each, codec, 0)
		config := topic.Config()
		config.RebalanceTimeout = config.SessionTimeout
		source, err := kafka.New(config)
		require.NoError(t, err)
		backlog := kafkatest.Backlog{Partitions: partitions, Messages: partitions * each, BufferBytes: partitions << 20, Pause: 2 * time.Second}
		if codec == 0 {
			backlog.Pause += config.SessionTimeout
		}
		backlog.Expected = backlog.BufferBytes + readahead.Bytes + kafkatest.LargeMessage*partitions/2
		require.Less(t, kafkatest.HeapDuringPause(t, source, backlog), backlog.Expected, codec)
	}
}
