package franz

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/internal/offsets"
)

// The values of a ListOffsets request that stand for the bounds of the log.
const (
	timestampEnd   = -1 // the offset after the last readable record
	timestampStart = -2
)

// listBounds returns the bounds of each partition that responds.
func listBounds(ctx context.Context, client *kgo.Client, isolation int8, ids []partitionID) map[partitionID]offsets.Bounds {
	ends := listOffsets(ctx, client, isolation, timestampEnd, ids)
	online := slices.Collect(maps.Keys(ends))
	bounds := map[partitionID]offsets.Bounds{}
	for id, first := range listOffsets(ctx, client, isolation, timestampStart, online) {
		if end, ok := ends[id]; ok {
			bounds[id] = offsets.Bounds{First: first, End: end}
		}
	}
	return bounds
}

// listOffsets returns the offset for timestamp in each partition that responds.
func listOffsets(ctx context.Context, client *kgo.Client, isolation int8, timestamp int64, ids []partitionID) map[partitionID]int64 {
	if len(ids) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, id := range ids {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = id.number
		p.Timestamp = timestamp
		byTopic[id.topic] = append(byTopic[id.topic], p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	for topic, ps := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: ps})
	}
	resp, _ := req.RequestWith(ctx, client) // a partial response comes with an error
	if resp == nil {
		return nil
	}
	found := map[partitionID]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				found[partitionID{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	return found
}
