package nats_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// withholding is a client that sends no event with the body "stuck" until release is closed.
type withholding struct {
	jetstream.JetStream
	withheld atomic.Int64
	release  chan struct{}
}

func (w *withholding) PublishMsg(ctx context.Context, m *natsgo.Msg, options ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	if string(m.Data) == "stuck" {
		w.withheld.Add(1)
		<-w.release
	}
	return w.JetStream.PublishMsg(ctx, m, options...)
}

func TestConcurrentCallsShareOneLimitOfUnconfirmedEvents(t *testing.T) {
	t.Parallel()
	const calls, limit = 20, 768 + 20
	b := newBroker(t, jetstream.ConsumerConfig{})
	client := &withholding{JetStream: b.js, release: make(chan struct{})}
	p, err := nats.NewPublisher(nats.PublisherConfig{JetStream: client})
	require.NoError(t, err)
	var running sync.WaitGroup
	defer running.Wait()
	defer close(client.release)
	for call := range calls {
		var ms []*consumer.Message
		for i := range 100 {
			ms = append(ms, event(fmt.Sprint(call, "-", i), fmt.Sprint("payments.", call, ".", i), "stuck"))
		}
		running.Go(func() { p.Publish(t.Context(), ms) })
	}
	poll.Until(t, "every slot is taken", func() bool { return client.withheld.Load() >= limit })
	require.NoError(t, publish(t, p, event("healthy", "payments.healthy", "")))
	require.EqualValues(t, limit, client.withheld.Load())
}
