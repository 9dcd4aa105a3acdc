package status

import (
	"regexp"
	"slices"
)

// partitionName matches the name of a Kafka source's stream, such as "payments/3".
var partitionName = regexp.MustCompile(`^([\w.-]+)/\d+$`)

// KafkaTopics returns the sorted topics that the running workers of s read. It returns nil unless it
// knows all of them: a queue does not reveal its routing keys, and a heartbeat lists only some streams.
// s may be nil.
func (s *Subscriber) KafkaTopics() []string {
	if s == nil {
		return nil
	}
	var topics []string
	for _, w := range s.alive() {
		if len(w.Streams) < w.StreamCount {
			return nil
		}
		for _, stream := range w.Streams {
			match := partitionName.FindStringSubmatch(stream)
			if match == nil {
				return nil
			}
			topics = append(topics, match[1])
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}
