package kafka_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

func TestPublisherContract(t *testing.T) {
	brokers := kafkatest.Brokers(t)
	brokertest.RunPublisher(t, func(t *testing.T) brokertest.PublisherHarness {
		topic, network := kafkatest.New(t, brokers, 2), &kafkatest.Cutter{}
		publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: brokers, Dial: network.Dial})
		require.NoError(t, err)
		source, err := kafka.New(topic.Config())
		require.NoError(t, err)
		return brokertest.PublisherHarness{
			Publisher: publisher, Topic: topic.Name, Source: source,
			Decode: func(m *consumer.Message) {
				m.ID, m.Type = m.Headers.Get(kafka.HeaderID), m.Headers.Get(kafka.HeaderType)
			},
			Features:     brokertest.Features{Type: true, Headers: true, Time: time.Millisecond},
			Interrupt:    func() func() { network.Kill(); return network.Revive },
			UnknownTopic: topic.Name + "-missing",
			MakeInvalid:  func(m *consumer.Message) { m.Body = make([]byte, 4<<20) },
		}
	})
}
