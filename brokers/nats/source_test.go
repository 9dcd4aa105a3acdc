package nats_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestFieldsOfAMessage(t *testing.T) {
	t.Parallel()
	b := newBroker(t, pinned(time.Minute, time.Minute))
	before := time.Now()
	// Package jetstream would take this message for a status from the server.
	header := natsgo.Header{"Status": {"404"}, "message-id": {"a"}, "Nats-Pin-Id": {"forwarded"}}
	for _, m := range []*natsgo.Msg{{Subject: "payments.7", Header: header}, {Subject: "payments.panic"}} {
		_, err := b.js.PublishMsg(t.Context(), m)
		require.NoError(t, err)
	}
	next, _ := leasetest.Receive(t, b.source(nats.Config{Key: func(m *consumer.Message) []byte {
		if m.Topic == "payments.panic" {
			panic("no key")
		}
		return []byte(strings.TrimPrefix(m.Topic, "payments."))
	}}))
	m := next()
	assert.Equal(t, "a", m.ID)
	assert.Equal(t, "payments.7", m.Topic)
	assert.Equal(t, "7", string(m.Key))
	assert.Equal(t, consumer.Headers{{Key: "Status", Value: []byte("404")}, {Key: "message-id", Value: []byte("a")}}, m.Headers)
	assert.WithinRange(t, m.Time, before, time.Now())
	assert.Regexp(t, `^PAYMENTS~\d{19}@1$`, m.Position)
	assert.ErrorContains(t, next().Err, "no key")
}

func TestRecreatedStream(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{})
	positionID := func(d leasetest.Delivery) string {
		id, err := consumer.PositionID(d.Message)
		require.NoError(t, err)
		return id
	}
	source := b.source(nats.Config{Declare: &jetstream.ConsumerConfig{}})
	b.send(0, 1)
	next, stop := leasetest.Receive(t, source)
	first := next()
	stop()
	next, _ = leasetest.Receive(t, source)
	old := next()
	assert.Equal(t, positionID(first), positionID(old))

	require.NoError(t, b.js.DeleteStream(t.Context(), streamName))
	poll.Until(t, "a report of the missing stream", func() bool {
		err := source.Health()
		return err != nil && strings.Contains(err.Error(), "nats stream add")
	})
	b.setStream(jetstream.StreamConfig{})
	b.send(0, 1)
	assert.NotEqual(t, positionID(old), positionID(next()))
	assert.Error(t, old.Stream.Ack(t.Context(), old.Message))
	assert.NoError(t, source.Health())
}

// Guarantee: I6.
func TestAcknowledgementDoesNotReachAReplacedConsumer(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{AckWait: time.Hour})
	proxy, url := faultproxy.InFrontOf(t, b.url)
	var log logs
	source := b.source(nats.Config{URL: url, Logger: log.logger()})
	next, _ := leasetest.Receive(t, source)
	b.send(0, 1)
	old := next()
	proxy.Refuse()
	proxy.Cut()
	poll.Until(t, "a lost connection", func() bool { return source.Health() != nil })
	require.NoError(t, old.Stream.Ack(t.Context(), old.Message))

	require.NoError(t, b.js.DeleteStream(t.Context(), streamName))
	b.setStream(jetstream.StreamConfig{})
	b.setConsumer(jetstream.ConsumerConfig{AckWait: time.Hour})
	b.send(1, 1)
	other, stopOther := leasetest.Receive(t, b.source(nats.Config{}))
	other() // has the sequence number of old
	proxy.Accept()
	poll.Until(t, "a new subscription", func() bool { return log.count("consuming again") > 0 })
	stopOther()
	expect(t, next, 1, 1)
}

func TestReconnectKeepsMessagesAndAcknowledgements(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{AckWait: time.Hour})
	proxy, url := faultproxy.InFrontOf(t, b.url)
	var log logs
	source := b.source(nats.Config{URL: url, Logger: log.logger()})
	next, _ := leasetest.Receive(t, source)
	b.send(0, 2)
	first, second := next(), next()
	proxy.Refuse()
	proxy.Cut()
	poll.Until(t, "a lost connection", func() bool { return source.Health() != nil })
	assert.ErrorIs(t, source.Health(), consumer.ErrOutage)
	require.NoError(t, first.Stream.Ack(t.Context(), first.Message))
	proxy.Accept()
	poll.Until(t, "a connection", func() bool { return source.Health() == nil })
	require.NoError(t, second.Stream.Ack(t.Context(), second.Message))
	poll.Equal(t, "unacknowledged messages", 0, func() int { return b.info().NumAckPending })
	assert.EqualValues(t, 2, b.info().Delivered.Consumer)
	assert.Equal(t, 1, log.count("level=WARN"))
}

// Guarantee: I8.
func TestBacklogStaysOnTheServer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ messages, size, most int }{
		"small messages": {2000, 10, 128},
		"large messages": {20, 1 << 20, 8},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBroker(t, jetstream.ConsumerConfig{MaxAckPending: -1})
			for range c.messages {
				_, err := b.js.Publish(t.Context(), subject, make([]byte, c.size))
				require.NoError(t, err)
			}
			source := b.source(nats.Config{})
			background(t, func(ctx context.Context) error { return source.Run(ctx, waitForEnd) })
			var ready, held int64
			poll.Until(t, "a count", func() bool {
				ready, held, _ = source.Backlog()
				return held > 0
			})
			assert.LessOrEqual(t, held, int64(c.most))
			assert.EqualValues(t, c.messages, ready+held)
		})
	}
}

func TestRequestLimitsOfTheConsumer(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{MaxRequestBatch: 3, MaxRequestExpires: 100 * time.Millisecond, MaxRequestMaxBytes: 400, MaxAckPending: 5})
	b.send(0, 30)
	source := b.source(nats.Config{})
	next, _ := leasetest.Receive(t, source)
	expect(t, next, 0, 30)
	_, err := b.js.Publish(t.Context(), subject, make([]byte, 500))
	require.NoError(t, err)
	poll.Until(t, "a report of the limit", func() bool {
		err := source.Health()
		return err != nil && strings.Contains(err.Error(), "MaxRequestMaxBytes")
	})
}

func TestTLS(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewTLSServer(nil) // for its certificate
	issuer.Close()
	roots := x509.NewCertPool()
	roots.AddCert(issuer.Certificate())
	trust := natsgo.Secure(&tls.Config{RootCAs: roots})
	b := connect(t, startServer(t, server.Options{TLSConfig: &tls.Config{Certificates: issuer.TLS.Certificates}, TLSTimeout: 60}).ClientURL(), trust)
	b.setStream(jetstream.StreamConfig{})
	b.setConsumer(jetstream.ConsumerConfig{})
	b.send(0, 1)
	next, _ := leasetest.Receive(t, b.source(nats.Config{Options: []natsgo.Option{trust}}))
	expect(t, next, 0, 1)

	_, err := check(t, b.source(nats.Config{Options: []natsgo.Option{natsgo.Timeout(time.Minute)}}))
	assert.ErrorContains(t, err, "TLS settings")
	assert.NotErrorIs(t, err, consumer.ErrOutage)
}

func TestExistingConnectionWithADomain(t *testing.T) {
	t.Parallel()
	b := connect(t, startServer(t, server.Options{JetStreamDomain: "hub"}).ClientURL())
	b.setStream(jetstream.StreamConfig{})
	conn := connect(t, b.url).js.Conn()
	js, err := jetstream.NewWithDomain(conn, "hub")
	require.NoError(t, err)
	publisher, err := nats.NewPublisher(nats.PublisherConfig{JetStream: js})
	require.NoError(t, err)
	require.NoError(t, leasetest.PublishTo(publisher, subject)(t.Context(), &consumer.Message{Body: []byte("0")}))
	require.NoError(t, publisher.Close())

	source := b.source(nats.Config{JetStream: js, Declare: &jetstream.ConsumerConfig{}})
	next, stop := leasetest.Receive(t, source)
	expect(t, next, 0, 1)
	stop()
	assert.True(t, conn.IsConnected())

	err = source.Run(t.Context(), func(ctx context.Context, s consumer.Stream) error {
		conn.Close()
		return waitForEnd(ctx, s)
	})
	assert.ErrorContains(t, err, "MaxReconnects(-1)")
}
