package webhook

import (
	"testing"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/storedtest"
)

func TestStoredMessageReadsLikeALiveOne(t *testing.T) {
	t.Parallel()
	storedtest.Run(t, storedtest.Subject{New: func(t *testing.T) brokertest.Harness {
		s := newFixture(t, pgtest.New(t), Config{})
		return brokertest.Harness{Source: s.Endpoint, Publish: s.publish}
	}})
}
