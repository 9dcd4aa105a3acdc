package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/offsetfetch"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// startOffsets loads the committed offsets of a generation's partitions in one request, on first
// use. It is safe for concurrent use.
type startOffsets struct {
	client     *client
	partitions map[string][]int // assigned partitions by topic

	mu     sync.Mutex
	topics map[string]*topicStart
}

// topicStart is the state of a topic and of the group's offsets at the beginning of a generation.
type topicStart struct {
	wire.Topic
	commits map[int32]commitmeta.Commit // omits partitions without a committed offset
}

// get returns the state of a topic. Its ID is loaded before the offsets, so a topic that is
// recreated in between shows as a mismatch, and its offsets are not applied to the old topic.
func (o *startOffsets) get(ctx context.Context, topic string) (*topicStart, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t := o.topics[topic]; t != nil {
		return t, nil
	}
	missing := slices.DeleteFunc(slices.Collect(maps.Keys(o.partitions)), func(name string) bool { return o.topics[name] != nil })
	topics, err := o.client.existingTopics(ctx, missing...)
	if err != nil {
		return nil, err
	}
	if _, exists := topics[topic]; !exists {
		return nil, fmt.Errorf("topic %q: %w", topic, kafka.UnknownTopicOrPartition)
	}
	if err := o.load(ctx, topics); err != nil {
		return nil, fmt.Errorf("load the committed offsets: %w", err)
	}
	return o.topics[topic], nil
}

// load adds topics with the offsets of all their partitions, because those of other members show
// which partitions were added later. Unlike kafka-go's OffsetFetch, it keeps their leader epochs.
func (o *startOffsets) load(ctx context.Context, topics map[string]wire.Topic) error {
	request := &offsetfetch.Request{GroupID: o.client.config.Group}
	loaded := map[string]*topicStart{}
	omitted := map[string]bool{}
	for name, t := range topics {
		loaded[name] = &topicStart{Topic: t, commits: map[int32]commitmeta.Commit{}}
		wanted := offsetfetch.RequestTopic{Name: name}
		for p := range max(t.Partitions, slices.Max(o.partitions[name])+1) { // the metadata may be older than the assignment
			wanted.PartitionIndexes = append(wanted.PartitionIndexes, int32(p))
			omitted[partitionName(name, p)] = true
		}
		request.Topics = append(request.Topics, wanted)
	}
	resp, _, err := o.client.sendToCoordinator(ctx, request, 0)
	if err != nil {
		return err
	}
	r := resp.(*offsetfetch.Response)
	if r.ErrorCode != 0 {
		return o.client.checkCoordinator(kafka.Error(r.ErrorCode))
	}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			name := partitionName(t.Name, int(p.PartitionIndex))
			if p.ErrorCode != 0 {
				return fmt.Errorf("%s: %w", name, kafka.Error(p.ErrorCode))
			}
			if omitted[name] && p.CommittedOffset >= 0 {
				loaded[t.Name].commits[p.PartitionIndex] = commitmeta.ParseCommit(p.CommittedOffset, p.ComittedLeaderEpoch, p.Metadata)
			}
			delete(omitted, name)
		}
	}
	if len(omitted) > 0 {
		return fmt.Errorf("the response omits %s", slices.Sorted(maps.Keys(omitted)))
	}
	maps.Copy(o.topics, loaded)
	return nil
}
