package status

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/brokerlink"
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

// Topics returns the sorted topics that the running workers of s are known to read. They may read others too.
// The topic of a tick is the name of its job. s may be nil.
func (s *Subscriber) Topics() []string {
	if s == nil {
		return nil
	}
	topics := append(s.KafkaTopics(), s.jobs...)
	for _, w := range s.alive() {
		for _, subscription := range w.Subscriptions {
			if topic := topicOf(brokerlink.ParseSubscription(subscription)); topic != "" {
				topics = append(topics, topic)
			}
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// topicOf returns the topic of the messages of a subscription, or "" if that does not reveal it.
func topicOf(s brokerlink.Subscription) string {
	if partitionName.MatchString(s.KafkaTopic + "/0") { // not a pattern
		return s.KafkaTopic
	}
	return s.Webhook
}

func isWebhook(subscription string) bool {
	return brokerlink.ParseSubscription(subscription).Webhook != ""
}

// readsOnlyWebhooks reports whether s has running workers, all of which read nothing but webhook sources.
func (s *Subscriber) readsOnlyWebhooks() bool {
	if s == nil {
		return false
	}
	isOther := func(subscription string) bool { return !isWebhook(subscription) }
	readsOthers := func(w Worker) bool { return len(w.Subscriptions) == 0 || slices.ContainsFunc(w.Subscriptions, isOther) }
	workers := s.alive()
	return len(workers) > 0 && !slices.ContainsFunc(workers, readsOthers)
}

// PauseCaveat says why a pause of topic may hold no message, although every worker obeys it. It returns "" if the
// pause is not limited to a topic, or a worker is known to read that topic. s may be nil.
func (s *Subscriber) PauseCaveat(topic string) string {
	known := s.Topics()
	switch {
	case topic == "":
		return ""
	case s.LacksKafkaTopic(topic):
		return fmt.Sprintf("no worker reads the topic %q: they read %q", topic, s.KafkaTopics())
	case slices.Contains(known, topic):
		return ""
	case s.readsOnlyWebhooks():
		return fmt.Sprintf("no worker reads the topic %q: a webhook's topic is the name of its source, here %q, and not its type", topic, known)
	case s != nil && len(s.jobs) > 0:
		return fmt.Sprintf("no job is named %q: the jobs are %q", topic, s.jobs)
	case strings.ContainsAny(topic, "*#>,"):
		return "its topic cannot be checked, and looks like a wildcard or a list: it holds only messages whose topic is exactly this text, " +
			"so pause each topic by itself"
	}
	return uncheckedTopic
}

const uncheckedTopic = "its topic cannot be checked: it must be a message's exact topic, routing key, subject or job"

// PauseIsUnchecked reports whether [Subscriber.PauseCaveat] only says that topic cannot be checked, which is no
// sign of a mistake. s may be nil.
func (s *Subscriber) PauseIsUnchecked(topic string) bool {
	return s.PauseCaveat(topic) == uncheckedTopic
}

// LacksKafkaTopic reports whether all Kafka topics of the running workers are known, and topic is not among them.
// s may be nil.
func (s *Subscriber) LacksKafkaTopic(topic string) bool {
	topics := s.KafkaTopics()
	return len(topics) > 0 && !slices.Contains(topics, topic)
}
