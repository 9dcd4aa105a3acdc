package franz

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// topicInterval is how often topicLoop sends a request. It is less than failureMemory.
const topicInterval = 5 * time.Second

// topicLoop watches the configured topics for the changes that fail no fetch. franz-go does not report a missing topic, and
// would take minutes to find a new partition, or to leave a former leader that is cut off from its cluster.
func (s *session) topicLoop(ctx context.Context) {
	for len(s.settings.topics) > 0 && syncutil.Sleep(ctx, topicInterval) {
		asking, cancel := context.WithTimeout(ctx, requestTimeout)
		topics, _, _ := describeTopics(asking, s.client, s.settings.topics) // the fetches report an outage
		cancel()
		for name, t := range topics {
			if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
				s.health.record(fmt.Errorf("topic %q: %w", name, kerr.UnknownTopicOrPartition))
			}
			if s.hasOtherID(name, commitmeta.FormatTopicID(t.TopicID)) { // before Kafka 3.1, a fetch names no ID
				s.end(recreated(name))
			}
			hasMoved := func(p kmsg.MetadataResponseTopicPartition) bool {
				known, _, _ := s.client.PartitionLeader(name, p.Partition)
				return p.Leader >= 0 && p.Leader != known
			}
			if slices.ContainsFunc(t.Partitions, hasMoved) {
				s.client.ForceMetadataRefresh()
			}
		}
	}
}

// hasOtherID reports whether a partition of topic was assigned under an ID other than id, which is empty if it is unknown.
func (s *session) hasOtherID(topic, id string) bool {
	return slices.ContainsFunc(s.assigned(), func(p *partition) bool { return p.topic == topic && !p.start.Metadata.SameTopic(id) })
}

func recreated(topic string) error {
	return fmt.Errorf("the topic %q was deleted or recreated, or this is another cluster: %w", topic, errRejoin)
}
