package kafka_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// A broker exceeds the size limit only for the first partition of a response.
func TestOversizedBatchesInSeveralPartitions(t *testing.T) {
	t.Parallel()
	const partitions, each = 5, 4
	topic := kafkatest.New(t, kafkatest.Brokers(t), partitions)
	for i := range partitions * each {
		topic.Send(i%partitions, strings.Repeat("x", 1500))
	}
	config := topic.Config()
	config.FetchBytes = 1000
	w := kafkatest.Start(t, config)
	for range partitions * each {
		w.Next().Ack()
		require.NoError(t, w.Source.Health())
	}
}

// Guarantee: B1.
func TestStalledPartitionBlocksNoOther(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 2)
	for range 6 {
		topic.Send(0, "stalled")
	}
	config := topic.Config()
	config.FetchBytes, config.MaxUncommitted = 1, 1
	w := kafkatest.Start(t, config)
	held := w.Next()
	for range 5 {
		topic.Send(1, "other")
		w.Want("other")
	}
	lags := map[int]int64{}
	w.Source.ReportLag(func(_ string, partition int, lag int64) { lags[partition] = lag })
	require.Equal(t, map[int]int64{0: 6, 1: 0}, lags)
	held.Ack()
	w.Want("stalled", "stalled", "stalled", "stalled", "stalled")
}
