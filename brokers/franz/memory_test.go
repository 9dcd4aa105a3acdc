package franz_test

import (
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/brokers/internal/readahead"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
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
