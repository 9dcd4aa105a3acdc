package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
)

// groupOffsets are a group's committed offsets, by topic and partition.
type groupOffsets map[string]map[int]int64

// logRange is a partition's first offset, and the offset after its last record.
type logRange struct{ first, end int64 }

// readOffsets returns the group's offsets in all topics that the user may describe, and the logs of one topic by partition.
func (k Kafka) readOffsets(ctx context.Context, topic string) (commits groupOffsets, logs map[int]logRange, err error) {
	err = k.withTopic(ctx, topic, func(client *kafka.Client, partitions []kafka.Partition) (err error) {
		// In the other order, a running group could commit an offset beyond the end that was read.
		commits, err = awaitCommits(ctx, client, k.Group)
		if err == nil {
			logs, err = logRanges(ctx, client, topic, partitions)
		}
		return err
	})
	return commits, logs, err
}

// awaitCommits calls fetchCommits until the group has a coordinator, which a new cluster elects only on request.
func awaitCommits(ctx context.Context, client *kafka.Client, group string) (groupOffsets, error) {
	for {
		commits, err := fetchCommits(ctx, client, group)
		var code kafka.Error
		if !errors.As(err, &code) || !code.Temporary() {
			return commits, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(250 * time.Millisecond):
		}
	}
}

func fetchCommits(ctx context.Context, client *kafka.Client, group string) (groupOffsets, error) {
	response, err := client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: group})
	if err != nil {
		return nil, err
	}
	commits := groupOffsets{}
	for topic, partitions := range response.Topics {
		offsets := map[int]int64{}
		for _, p := range partitions {
			if p.Error != nil {
				return nil, p.Error
			}
			if p.CommittedOffset >= 0 {
				offsets[p.Partition] = p.CommittedOffset
			}
		}
		if len(offsets) > 0 {
			commits[topic] = offsets
		}
	}
	return commits, response.Error
}

// partitionsPerRequest limits the connections to a broker, because kafka-go opens one for each offset in a request.
const partitionsPerRequest = 5

func logRanges(ctx context.Context, client *kafka.Client, topic string, partitions []kafka.Partition) (map[int]logRange, error) {
	logs := map[int]logRange{}
	for chunk := range slices.Chunk(partitions, partitionsPerRequest) {
		var wanted []kafka.OffsetRequest
		for _, p := range chunk {
			wanted = append(wanted, kafka.FirstOffsetOf(p.ID), kafka.LastOffsetOf(p.ID))
		}
		response, err := client.ListOffsets(ctx, &kafka.ListOffsetsRequest{Topics: map[string][]kafka.OffsetRequest{topic: wanted}})
		if err != nil {
			return nil, err
		}
		for _, p := range response.Topics[topic] {
			if p.Error != nil {
				return nil, fmt.Errorf("partition %d: %w", p.Partition, p.Error)
			}
			logs[p.Partition] = logRange{p.FirstOffset, p.LastOffset}
		}
	}
	return logs, nil
}
