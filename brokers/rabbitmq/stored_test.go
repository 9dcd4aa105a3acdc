package rabbitmq_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	for name, wrap := range map[string]func(*rabbitmq.Source) consumer.Source{
		"queue":  func(s *rabbitmq.Source) consumer.Source { return s },
		"merged": func(s *rabbitmq.Source) consumer.Source { return rabbitmq.Merge(s) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			storedtest.Run(t, storedtest.Subject{
				New: func(t *testing.T) brokertest.Harness {
					h := harness(t, brokerURL(t), nil)
					h.Source = wrap(h.Source.(*rabbitmq.Source))
					return h
				},
				Raw: describeDelivery,
			})
		})
	}
}

// describeDelivery omits the fields that belong to the channel.
func describeDelivery(m *consumer.Message) string {
	d := *m.Raw.(*amqp.Delivery)
	d.Acknowledger = nil
	d.ConsumerTag = ""
	d.DeliveryTag = 0
	d.Redelivered = false
	return fmt.Sprintf("%+v", d)
}
