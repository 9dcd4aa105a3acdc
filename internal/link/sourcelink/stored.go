package sourcelink

import "fmt"

// The subscriptions of the queues in PostgreSQL are stored in heartbeats, where status looks for the
// consumer of each queue. They must not change.

// LocalSubscription returns the subscription of a consumer of App.Local.
func LocalSubscription(destination string) string {
	return fmt.Sprintf("local destination %q", destination)
}

// WebhookSubscriptionPrefix returns the beginning of the subscription of a webhook source.
func WebhookSubscriptionPrefix(source string) string { return fmt.Sprintf("webhook %q", source) }
