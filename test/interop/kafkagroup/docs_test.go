package kafkagroup

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/franz"
)

// The source of docs/kafka.md only has to compile.
func _() (*franz.Source, error) {
	source, err := franz.New(franz.Config{Options: []kgo.Opt{
		kgo.SeedBrokers("kafka-1:9092", "kafka-2:9092"),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("payments"),
	}})
	return source, err
}
