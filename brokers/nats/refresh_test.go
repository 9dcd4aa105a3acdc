package nats_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestWorkerFollowsChangedSettings(t *testing.T) {
	t.Parallel()
	shared := jetstream.ConsumerConfig{AckWait: time.Hour}
	pin := pinned(time.Hour, 2*time.Second)
	renamed := pin
	renamed.PriorityGroups = []string{"others"}
	overflow := jetstream.ConsumerConfig{AckWait: time.Hour, PriorityPolicy: jetstream.PriorityPolicyOverflow, PriorityGroups: pin.PriorityGroups}
	limited := jetstream.ConsumerConfig{AckWait: time.Hour, MaxRequestBatch: 2, MaxRequestExpires: 100 * time.Millisecond, MaxRequestMaxBytes: 1000}
	for name, change := range map[string][2]jetstream.ConsumerConfig{
		"pinning removed": {pin, shared},
		"pinning added":   {shared, pin},
		"another policy":  {pin, overflow},
		"another group":   {pin, renamed},
		"request limits":  {shared, limited},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBroker(t, change[0])
			source := b.sourceWithLongTakeover(nats.Config{})
			all, _ := leasetest.Receive(t, source)
			next := skipDuplicates(t, all) // after a rejected request, the messages that the source holds come again
			b.send(0, 5)
			expect(t, next, 0, 5)
			poll.Equal(t, "unacknowledged messages", 0, func() int { return b.info().NumAckPending })
			b.setConsumer(change[1])
			b.send(5, 300) // more than one request
			expect(t, next, 5, 300)
			poll.Until(t, "a healthy source", func() bool { return source.Health() == nil })
		})
	}
}

func TestWorkerExtendsALoweredAckWait(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{AckWait: time.Hour})
	extensions, err := b.js.Conn().SubscribeSync("$JS.ACK.>")
	require.NoError(t, err)
	b.send(0, 1)
	next, _ := leasetest.Receive(t, b.source(nats.Config{}))
	next()
	b.setConsumer(jetstream.ConsumerConfig{AckWait: time.Second})
	extension, err := extensions.NextMsg(poll.Timeout)
	require.NoError(t, err)
	assert.Equal(t, "+WPI", string(extension.Data))
}

func TestHeadersOnlyStopsARunningWorker(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{})
	source := b.source(nats.Config{})
	var bodies logs
	background(t, func(ctx context.Context) error {
		return source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
			for ms, err := s.Next(ctx, 1); err == nil; ms, err = s.Next(ctx, 1) {
				fmt.Fprintf(&bodies, "(%s)", ms[0].Body)
				_ = s.Ack(ctx, ms...)
			}
			return nil
		})
	})
	b.send(0, 1)
	poll.Equal(t, "acknowledged messages", uint64(1), func() uint64 { return b.info().AckFloor.Stream })

	b.setConsumer(jetstream.ConsumerConfig{HeadersOnly: true})
	b.send(1, 4)
	poll.Until(t, "a report of the setting", func() bool { return strings.Contains(fmt.Sprint(source.Health()), "HeadersOnly") })
	require.Zero(t, bodies.count("()"), "empty bodies")
	b.setConsumer(jetstream.ConsumerConfig{})
	poll.Equal(t, "the whole messages", 1, func() int { return bodies.count("(1)(2)(3)") })

	// A stream can also store a message like this, as from RePublish. It comes last, because it makes the
	// worker read the settings, which could reveal HeadersOnly before any message does.
	_, err := b.js.PublishMsg(t.Context(), &natsgo.Msg{Subject: subject, Header: natsgo.Header{"Nats-Msg-Size": {"7"}}})
	require.NoError(t, err)
	poll.Equal(t, "empty bodies", 1, func() int { return bodies.count("()") })
}

func TestWorkerLogsAPauseAndARiskySetting(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{})
	var log logs
	source := b.source(nats.Config{Logger: log.logger()})
	background(t, func(ctx context.Context) error { return source.Run(ctx, acknowledgeAll) })
	poll.Until(t, "a healthy source", func() bool { return source.Health() == nil })
	b.setConsumer(jetstream.ConsumerConfig{MaxDeliver: 3})
	_, err := b.js.PauseConsumer(t.Context(), streamName, consumerName, time.Now().Add(time.Hour))
	require.NoError(t, err)
	poll.Until(t, "a warning", func() bool { return log.count("nats consumer resume") > 0 })
	assert.NoError(t, source.Health())

	_, err = b.js.ResumeConsumer(t.Context(), streamName, consumerName)
	require.NoError(t, err)
	poll.Until(t, "the end of the pause", func() bool { return log.count("no longer paused") > 0 })
	assert.Equal(t, 1, log.count("nats consumer resume"))
	assert.Equal(t, 1, log.count("MaxDeliver 3"))
}

// The README's advice for a restored database.
func TestDeclareAcceptsAConsumerThatWasRecreatedWithAStartTime(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{})
	b.send(0, 2)
	start := time.Now()
	b.send(2, 2)
	require.NoError(t, b.js.DeleteConsumer(t.Context(), streamName, consumerName))
	source := b.source(nats.Config{Declare: &jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &start}})
	for first := 2; first < 4; first++ { // the second start finds the consumer
		next, stop := leasetest.Receive(t, source)
		expect(t, next, first, 1)
		stop()
	}
}
