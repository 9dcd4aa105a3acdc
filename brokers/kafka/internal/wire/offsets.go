package wire

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListOffset asks a partition's leader for kafka.FirstOffset, kafka.LastOffset, or the first offset
// at or after a time in Unix milliseconds, which is -1 if there is none. See Leaders for maxAge.
func (c *Client) ListOffset(ctx context.Context, topic string, partition int, which int64, isolation kafka.IsolationLevel, maxAge time.Duration) (int64, error) {
	leader, err := c.Leader(ctx, topic, partition, maxAge)
	if err != nil {
		return 0, err
	}
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition = int32(partition)
	p.Timestamp = which
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = int8(isolation)
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	var resp kmsg.ListOffsetsResponse
	err = c.onBroker(ctx, leader, kmsg.ListOffsets, 0, func(c conn) error {
		req.Version = min(c.maxVersion(kmsg.ListOffsets), 5)
		return c.do(req, &resp)
	})
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errPartitionMissing
	}
	result := resp.Topics[0].Partitions[0]
	return result.Offset, ErrorFor(result.ErrorCode)
}
