package wire

import (
	"context"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListOffset asks a partition's leader for kafka.FirstOffset, kafka.LastOffset, or the first offset
// at or after a time in Unix milliseconds, which is -1 if there is none. See Leaders for maxAge.
//
// Calls that wait for the same broker share a request, which is sent after all of them began.
func (c *Client) ListOffset(ctx context.Context, topic string, partition int, which int64, isolation kafka.IsolationLevel, maxAge time.Duration) (int64, error) {
	leader, err := c.Leader(ctx, topic, partition, maxAge)
	if err != nil {
		return 0, err
	}
	queue := &c.queuesOf(leader).offsets
	own := &offsetQuery{TopicPartition: TopicPartition{topic, partition}, which: which, isolation: isolation}
	queue.add(own)
	defer queue.remove(own)
	err = queue.slots.do(ctx, func() error {
		if own.answer != nil {
			return nil
		}
		return c.listOffsets(ctx, leader, isolation, queue.sharing(own))
	})
	switch {
	case err != nil:
		return 0, err
	case own.answer == nil:
		return 0, errPartitionMissing
	}
	return own.answer.Offset, ErrorFor(own.answer.ErrorCode)
}

// listOffsets sends one request, and sets the answers that the response has.
func (c *Client) listOffsets(ctx context.Context, leader int32, isolation kafka.IsolationLevel, queries map[TopicPartition]*offsetQuery) error {
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, q := range queries {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = int32(q.Partition)
		p.Timestamp = q.which
		byTopic[q.Topic] = append(byTopic[q.Topic], p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = int8(isolation)
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	var resp kmsg.ListOffsetsResponse
	err := c.onBroker(ctx, leader, kmsg.ListOffsets, 0, func(c *conn) error {
		req.Version = min(c.maxVersion(kmsg.ListOffsets), 5)
		return c.do(req, &resp)
	})
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			if q := queries[TopicPartition{t.Topic, int(p.Partition)}]; q != nil {
				q.answer = &t.Partitions[i]
			}
		}
	}
	return nil
}

// offsetQuery is one call of ListOffset.
type offsetQuery struct {
	TopicPartition
	which     int64
	isolation kafka.IsolationLevel
	answer    *kmsg.ListOffsetsResponseTopicPartition // only the call that has the slot may set it
}

// offsetQueue holds the queries for one broker. The call that has the slot also asks for the others. If its
// request fails, they remain unanswered and take their own slot. It is safe for concurrent use.
type offsetQueue struct {
	slots requestSlots

	mu      sync.Mutex
	queries map[*offsetQuery]bool
}

func (o *offsetQueue) add(q *offsetQuery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queries == nil {
		o.queries = map[*offsetQuery]bool{}
	}
	o.queries[q] = true
}

func (o *offsetQueue) remove(q *offsetQuery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.queries, q)
}

// sharing returns own and the queries that can share its request, which may name each partition only once. A search
// by time joins no other request, because the broker may have to read the log for it. The caller has the slot.
func (o *offsetQueue) sharing(own *offsetQuery) map[TopicPartition]*offsetQuery {
	o.mu.Lock()
	defer o.mu.Unlock()
	shared := map[TopicPartition]*offsetQuery{}
	for q := range o.queries {
		if q.answer == nil && q.which < 0 && q.isolation == own.isolation {
			shared[q.TopicPartition] = q
		}
	}
	shared[own.TopicPartition] = own
	return shared
}
