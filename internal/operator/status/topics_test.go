package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

func subscriberWith(samples ...heartbeat.Sample) *Subscriber {
	s := &Subscriber{Name: "billing"}
	for _, sample := range samples {
		w := Worker{Presence: Alive}
		w.Sample = sample
		s.Workers = append(s.Workers, w)
	}
	s.sortWorkers()
	return s
}

func TestKafkaTopicsAreListedOnlyIfAllAreKnown(t *testing.T) {
	t.Parallel()
	reading := func(count int, streams ...string) heartbeat.Sample {
		return heartbeat.Sample{Streams: streams, StreamCount: count}
	}
	require.Equal(t, []string{"orders", "payments.v1"},
		subscriberWith(reading(2, "payments.v1/0", "orders/10"), reading(1, "orders/1")).KafkaTopics())
	require.Nil(t, subscriberWith(reading(1, "orders/0"), reading(40, "orders/1")).KafkaTopics())
	require.Nil(t, subscriberWith(reading(1, "queue orders/1")).KafkaTopics())
}

func TestWaitingRewindIsCriticalAtOnce(t *testing.T) {
	t.Parallel()
	s := Status{Subscribers: []*Subscriber{subscriberWith(heartbeat.Sample{State: "paused", Reason: "run " + checkpoint.ConfirmCommand})}}
	s.judge()
	require.Len(t, s.Findings, 1)
	require.Equal(t, Critical, s.Findings[0].Level)
	require.Contains(t, s.Findings[0].Advice, `--subscriber billing`)
}

func TestPauseCaveat(t *testing.T) {
	t.Parallel()
	kafka := subscriberWith(heartbeat.Sample{Streams: []string{"orders/0"}, StreamCount: 1})
	manyPartitions := subscriberWith(heartbeat.Sample{Streams: []string{"orders/0"}, StreamCount: 90,
		Subscriptions: brokerlink.KafkaSubscriptions([]string{"kafka:9092"}, "billing", []string{"orders", "refunds", "eu-.*"})})
	webhooks := subscriberWith(heartbeat.Sample{Subscriptions: []string{brokerlink.WebhookSubscriptionPrefix("shop") + " in db"}})
	queue := subscriberWith(heartbeat.Sample{Subscriptions: []string{`queue "payments" in the vhost "/" at rabbit:5672`}})
	require.Equal(t, []string{"orders", "refunds"}, manyPartitions.Topics())

	require.Empty(t, queue.PauseCaveat(""))
	require.Empty(t, kafka.PauseCaveat("orders"))
	require.Empty(t, manyPartitions.PauseCaveat("refunds"))
	require.Empty(t, webhooks.PauseCaveat("shop"))
	require.Contains(t, kafka.PauseCaveat("order.placed"), `no worker reads the topic "order.placed": they read ["orders"]`)
	require.Contains(t, webhooks.PauseCaveat("orders/paid"), `the name of its source, here ["shop"]`)
	require.Contains(t, queue.PauseCaveat("payment.*"), "wildcard")
	for _, s := range []*Subscriber{queue, manyPartitions, subscriberWith(), nil} {
		require.Contains(t, s.PauseCaveat("payments"), "cannot be checked")
	}
}
