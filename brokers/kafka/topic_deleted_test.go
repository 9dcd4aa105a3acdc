package kafka_test

import (
	"testing"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// A deleted topic, whose commits always fail, does not suppress early commits of other topics.
func TestDeletedTopicDoesNotSlowOthers(t *testing.T) {
	t.Parallel()
	kept, deleted := kafkatest.New(t, kafkatest.Brokers(t), 1), kafkatest.New(t, kafkatest.Brokers(t), 1)
	config := kept.Config()
	config.Topics = append(config.Topics, deleted.Name)
	config.MaxUncommitted, config.CommitInterval = 4, time.Hour
	config.Backoff = consumer.Backoff{Min: time.Hour, Max: time.Hour}
	w := kafkatest.Start(t, config)
	deleted.Send(0, "deleted") // too few to trigger an early commit
	w.Want("deleted")
	deleted.Delete()
	poll.Until(t, "the member knows that the topic is gone", func() bool { return w.Source.Health() != nil })
	all := numbered("kept", 20)
	kept.Send(0, all...)
	w.Want(all...)
}
