package kafkatest

import (
	"context"
	"hash/crc32"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
)

// PublishByEntity returns a function for brokertest.ReplicaHarness.Publish, given the number of the topic's partitions.
func (c *Topic) PublishByEntity(partitions int) func(context.Context, ...*consumer.Message) error {
	return func(ctx context.Context, ms ...*consumer.Message) error {
		byPartition := map[int][]kafkago.Message{}
		for _, m := range ms {
			entity, ok := m.Headers.Lookup(brokertest.EntityHeader)
			if !ok {
				entity = m.Body
			}
			record := kafkago.Message{Key: m.Key, Value: m.Body}
			for _, h := range m.Headers {
				record.Headers = append(record.Headers, kafkago.Header(h))
			}
			partition := int(crc32.ChecksumIEEE(entity) % uint32(partitions))
			byPartition[partition] = append(byPartition[partition], record)
		}
		for partition, records := range byPartition {
			if err := c.Produce(ctx, partition, 0, records...); err != nil {
				return err
			}
		}
		return nil
	}
}
