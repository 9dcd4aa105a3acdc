package equivalence

import (
	"context"
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

// The memory broker keeps a time's nanoseconds and zone. Each other source has this test in its own package.
func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{New: func(*testing.T) brokertest.Harness {
		broker := memory.New()
		return brokertest.Harness{Source: broker, Publish: func(_ context.Context, ms ...*consumer.Message) error {
			broker.Publish(ms...)
			return nil
		}}
	}})
}
