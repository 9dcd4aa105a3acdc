package sourcelink

import (
	"fmt"
	"slices"
	"strings"
)

// KafkaSubscriptions returns the result of a Kafka source's Subscriptions method, which is the same
// for every client library.
func KafkaSubscriptions(brokers []string, group string, topics []string) []string {
	cluster := strings.Join(slices.Sorted(slices.Values(brokers)), ",")
	var subscriptions []string
	for _, topic := range topics {
		subscriptions = append(subscriptions, fmt.Sprintf("topic %q with the group %q at %s", topic, group, cluster))
	}
	return subscriptions
}
