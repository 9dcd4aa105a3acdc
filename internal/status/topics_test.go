package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/heartbeat"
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
	require.Contains(t, s.Findings[0].Advice, `--subscriber "billing" --yes`)
}
