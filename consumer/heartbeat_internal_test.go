package consumer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// partitionedSource reports one lag for each of its partitions.
type partitionedSource struct {
	Source
	lags []int64
}

func (s partitionedSource) ReportLag(report func(topic string, partition int, lag int64)) {
	for partition, lag := range s.lags {
		report("orders", partition, lag)
	}
}

// A worker that waits to join its group has no partitions, however many messages are waiting.
func TestLagIsUnknownWithoutPartitions(t *testing.T) {
	t.Parallel()
	none := func(string) bool { return false }
	require.Nil(t, lagOf(partitionedSource{}, 0, none))
	require.Equal(t, &heartbeat.Lag{}, lagOf(partitionedSource{lags: []int64{0}}, 1, none))
	require.Equal(t, &heartbeat.Lag{Messages: 5}, lagOf(partitionedSource{lags: []int64{2, 3}}, 2, none))
	require.Equal(t, &heartbeat.Lag{Messages: 5, Partial: true}, lagOf(partitionedSource{lags: []int64{2, 3}}, 3, none))
}
