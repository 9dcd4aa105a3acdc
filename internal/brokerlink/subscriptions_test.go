package brokerlink

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStoredSubscriptionsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Subscription{
		`topic "orders" with the group "billing eu" at a:9092,b:9092`: {KafkaTopic: "orders", KafkaGroup: "billing eu"},
		`webhook "stripe" in a database`:                              {Webhook: "stripe"},
		`local destination "jobs"`:                                    {},
		`topic "orders" of another broker`:                            {},
	} {
		require.Equal(t, want, ParseSubscription(text), text)
	}
}

func FuzzParseSubscription(f *testing.F) {
	f.Add("orders", `a" with the group "b`)
	f.Add("\xff\n", "")
	f.Fuzz(func(t *testing.T, name, group string) {
		kafka := KafkaSubscriptions([]string{"a:9092"}, group, []string{name})[0]
		require.Equal(t, Subscription{KafkaTopic: name, KafkaGroup: group}, ParseSubscription(kafka))
		require.Equal(t, Subscription{Webhook: name}, ParseSubscription(WebhookSubscriptionPrefix(name)+group))
		require.Zero(t, ParseSubscription(LocalSubscription(name)))
	})
}
