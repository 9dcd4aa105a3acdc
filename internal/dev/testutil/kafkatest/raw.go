package kafkatest

import (
	"fmt"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
)

// DescribeRaw returns the exported fields of the Raw of a Kafka message.
func DescribeRaw(m *consumer.Message) string {
	r := m.Raw.(*kafka.Record)
	return fmt.Sprintln(r.Topic, r.Partition, r.Offset, r.TopicID, r.LeaderEpoch, r.AppendTime)
}
