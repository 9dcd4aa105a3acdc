package franz_test

import (
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
)

// The limit is the formula in the comment of package kafka.
func TestPausedBacklogStaysWithinTheDocumentedMemory(t *testing.T) {
	const each, fetchBytes = 32, 1 << 20
	partitions := testmain.Size(2, 32)
	for _, codec := range []kafkago.Compression{0, kafkago.Snappy, kafkago.Zstd} { // 1, 20 and thousands to one
		topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
		topic.WriteLarge(partitions, each, codec, 0)
		backlog := kafkatest.Backlog{Partitions: partitions, Messages: partitions * each, BufferBytes: partitions << 20, Pause: 2 * time.Second}
		backlog.Expected = backlog.BufferBytes + partitions*(4<<20+6*fetchBytes+2*kafkatest.LargeMessage)
		assert.Less(t, kafkatest.HeapDuringPause(t, newSource(t, config(topic)), backlog), backlog.Expected, codec)
	}
}
