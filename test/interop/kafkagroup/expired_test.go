package kafkagroup

import (
	"fmt"
	"testing"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// Kafka deletes the offsets of a group that has been stopped for a week. The deduplication records have expired too.
//
// Guarantee: B1.
func TestGroupWithoutItsOffsetsContinuesAtTheCheckpoint(t *testing.T) {
	t.Parallel()
	for _, client := range []string{"kafka", "franz"} {
		for _, start := range []kafka.Start{kafka.StartFirst, kafka.StartLast} {
			t.Run(fmt.Sprint(client, " ", start), func(t *testing.T) {
				t.Parallel()
				s := startService(t, kafkatest.Brokers(t), serviceConfig{client: client, start: start})
				s.requireExact()
				s.send(busy)
				s.requireExact()
				s.stop()

				s.deleteGroup()
				s.db.MustExec(t, "delete from %s.processed_messages")
				s.send(busy, quiet)
				s.run()
				s.requireExact()
			})
		}
	}
}

// A topic keeps its messages for a week too. Their loss must stop the worker, as it does while the group has its offsets.
func TestGroupWithoutItsOffsetsStopsIfUnreadMessagesAreDeleted(t *testing.T) {
	t.Parallel()
	for _, client := range clients {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			s := startService(t, kafkatest.Brokers(t), serviceConfig{client: client})
			s.requireExact()
			s.stop()

			s.deleteGroup()
			s.send(busy)
			s.topic.DeleteBefore(busy, s.ends[busy]-3)
			s.skipped = 2
			s.run()
			s.requireStop()

			s.resetToOldest = true
			s.run()
			s.requireExact()
		})
	}
}
