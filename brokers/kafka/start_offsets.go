package kafka

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// startOffsets loads the committed offsets of a generation's partitions in one request, on first
// use. It is safe for concurrent use.
type startOffsets struct {
	client     *client
	history    *topicHistory
	partitions map[string][]int // assigned partitions by topic

	mu      sync.Mutex
	offsets map[string]map[int]offset
}

// get returns a partition's committed offset and topic ID. The ID is loaded first, so a topic that
// is recreated in between shows as a mismatch, and its offset is not applied to the old topic.
func (o *startOffsets) get(ctx context.Context, topic string, partition int) (offset, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, done := o.offsets[topic]; !done {
		if err := o.load(ctx, topic); err != nil {
			return offset{}, err
		}
	}
	at, reported := o.offsets[topic][partition]
	if !reported {
		return offset{}, fmt.Errorf("the response omits the committed offset of %s/%d", topic, partition)
	}
	return at, nil
}

// load loads the offsets of all topics that are not loaded yet.
func (o *startOffsets) load(ctx context.Context, topic string) error {
	var names []string
	for name := range o.partitions {
		if _, done := o.offsets[name]; !done {
			names = append(names, name)
		}
	}
	topics, err := o.client.describeTopics(ctx, names)
	if err != nil {
		return fmt.Errorf("load the topic IDs: %w", err)
	}
	existing := map[string]wire.Topic{}
	partitions := map[string][]int32{}
	for _, t := range topics {
		if t.Err == nil {
			existing[t.Name] = t
			partitions[t.Name] = o.wanted(t)
		}
	}
	if _, exists := existing[topic]; !exists {
		return fmt.Errorf("topic %q: %w", topic, kafka.UnknownTopicOrPartition)
	}
	all, err := o.client.fetchCommitted(ctx, partitions)
	if err != nil {
		return err
	}
	for name, t := range existing {
		o.history.observeID(name, t.ID)
		o.offsets[name] = resolveOffsets(t, all[name])
	}
	return nil
}

// wanted returns the partitions whose offsets are needed: those that are assigned,
// and with StartLast all others, to recognize partitions that were added later.
func (o *startOffsets) wanted(t wire.Topic) []int32 {
	var all []int32
	for _, p := range o.partitions[t.Name] {
		all = append(all, int32(p))
	}
	if o.client.config.Start == StartLast {
		for p := range int32(t.Partitions) {
			if !slices.Contains(all, p) {
				all = append(all, p)
			}
		}
	}
	return all
}

// resolveOffsets compares committed offsets with the current state of their topic.
//
// A partition without a commit either was never read or was added after the group started reading
// the topic. The partition count in the other commits' metadata distinguishes the two. Without that
// metadata the partition counts as added, so that nothing in it is skipped.
func resolveOffsets(t wire.Topic, all map[int]storedOffset) map[int]offset {
	begun := false
	initial := 0
	offsets := make(map[int]offset, len(all))
	for partition, s := range all {
		m := commitmeta.Parse(s.metadata)
		o := offset{at: s.at, epoch: -1, mark: m.Mark, drained: m.Drained}
		if m.TopicID != "" {
			o.epoch = s.epoch // other clients may commit zero for an unknown epoch
		}
		if m.TopicID != "" && !t.ID.IsZero() && m.TopicID != t.ID.String() {
			o.staleTopicID = m.TopicID
		} else if s.at >= 0 {
			begun = true
			if n := m.Partitions; n > 0 && (initial == 0 || n < initial) {
				initial = n
			}
		}
		offsets[partition] = o
	}
	if !begun {
		initial = t.Partitions
	}
	for partition, o := range offsets {
		o.id = t.ID
		o.metadata = commitmeta.Metadata{TopicID: t.ID.String(), Partitions: initial}
		o.added = partition >= initial
		offsets[partition] = o
	}
	return offsets
}
