package sourcelink

import "fmt"

// KafkaGroup returns the group in a result of [KafkaSubscriptions], or "" for other subscriptions.
func KafkaGroup(subscriptions []string) (group string) {
	if len(subscriptions) > 0 {
		_, _ = fmt.Sscanf(subscriptions[0], "topic %q with the group %q", new(string), &group)
	}
	return group
}
