package wire

import (
	"maps"
	"slices"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOffsetQueriesThatShareARequest(t *testing.T) {
	t.Parallel()
	query := func(partition int, which int64) *offsetQuery {
		return &offsetQuery{TopicPartition: TopicPartition{"t", partition}, which: which}
	}
	const someTime = 1_700_000_000_000
	own := query(0, someTime)
	joining := query(1, kafka.FirstOffset)
	samePartition := query(0, kafka.LastOffset)
	byTime := query(2, someTime)
	otherIsolation := query(3, kafka.LastOffset)
	otherIsolation.isolation = kafka.ReadCommitted
	answered := query(4, kafka.LastOffset)
	answered.answer = &kmsg.ListOffsetsResponseTopicPartition{}

	var queue offsetQueue
	for _, q := range []*offsetQuery{own, joining, samePartition, byTime, otherIsolation, answered} {
		queue.add(q)
	}
	require.ElementsMatch(t, []*offsetQuery{own, joining}, slices.Collect(maps.Values(queue.sharing(own))))
}
