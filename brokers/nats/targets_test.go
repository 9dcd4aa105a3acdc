package nats_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

func targetOf(p *nats.Publisher, subject string) string { return p.Target(event("", subject, "")).Name }

// requireFull requires back pressure for an event with the given subject.
func requireFull(t *testing.T, p *nats.Publisher, subject string) {
	t.Helper()
	require.ErrorIs(t, publish(t, p, event("rejected", subject, "")), brokers.ErrBackPressure)
}

// Guarantee: E4.
func TestFullStreamPausesAsAWhole(t *testing.T) {
	t.Parallel()
	const subjects = 500
	db := pgtest.New(t)
	b := newBroker(t, jetstream.ConsumerConfig{})
	b.setStream(jetstream.StreamConfig{MaxMsgs: 1, Discard: jetstream.DiscardNew})
	b.send(0, 1)
	_, err := b.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}})
	require.NoError(t, err)
	p := newPublisher(t, b.url)
	requireFull(t, p, subject)
	var probes atomic.Int64
	_, err = b.js.Conn().Subscribe("payments.>", func(*natsgo.Msg) { probes.Add(1) })
	require.NoError(t, err)
	require.NoError(t, b.js.Conn().FlushTimeout(poll.Timeout))

	var events []outbox.Event
	for i := range subjects {
		events = append(events, outbox.Event{Topic: fmt.Sprint("payments.refunded.", i), Key: fmt.Sprint(i)})
	}
	writeEvents(t, db, append(events, outbox.Event{Topic: "orders"})...)
	app := openApp(t, pgtest.URL(t), db.Schema)
	app.Publish(p)
	background(t, app.Run)
	waiting := func() int { return db.Int(t, `select count(*) from %s.outbox`) }
	poll.Equal(t, "events, apart from that of the healthy stream", subjects, waiting)
	assert.False(t, poll.Within(2*time.Second, func() bool { return probes.Load() >= subjects }), "each subject was probed")

	b.setStream(jetstream.StreamConfig{})
	poll.Equal(t, "waiting events", 0, waiting)
	assert.Equal(t, 1+subjects, b.stored())
	assert.Zero(t, db.Int(t, `select count(*) from %s.failed_messages`))
}

func TestSubjectsOfAFullStreamShareATarget(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{})
	_, err := b.js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name:                 "ORDERS",
		Subjects:             []string{"orders.*.paid", "returns.>", "audit"},
		MaxMsgs:              1,
		MaxMsgsPerSubject:    1,
		Discard:              jetstream.DiscardNew,
		DiscardNewPerSubject: true,
	})
	require.NoError(t, err)
	p := newPublisher(t, b.url)
	require.NoError(t, publish(t, p, event("a", "orders.1.paid", "")))
	requireFull(t, p, "orders.2.paid")
	requireFull(t, p, "orders.1.paid")

	for _, subject := range []string{"orders.3.paid", "returns.a", "returns.a.b", "audit"} {
		assert.Equal(t, "stream ORDERS", targetOf(p, subject), subject)
	}
	for why, subjects := range map[string][]string{
		"was rejected first":  {"orders.2.paid"},
		"has its own limit":   {"orders.1.paid"},
		"belongs to no other": {"orders.3", "orders.3.sent", "orders.3.paid.late", "returns", "audit.a", subject},
	} {
		for _, subject := range subjects {
			assert.Equal(t, subject, targetOf(p, subject), why)
		}
	}
}

func TestSubjectsOfASilentStreamShareATarget(t *testing.T) {
	t.Parallel()
	b := newBroker(t, jetstream.ConsumerConfig{})
	b.setStream(jetstream.StreamConfig{NoAck: true}) // like a stream without a leader, it exists and does not respond
	p := newPublisher(t, b.url)
	requireFull(t, p, "payments.1")
	requireFull(t, p, "payments.2")
	assert.Equal(t, "stream PAYMENTS", targetOf(p, "payments.2"))
}

func TestFullStreamIsBackPressureWithoutThePermissionToLookItUp(t *testing.T) {
	t.Parallel()
	b, url := restricted(t, "_INBOX.>", "payments.>")
	b.setStream(jetstream.StreamConfig{MaxMsgs: 1, Discard: jetstream.DiscardNew})
	b.send(0, 1)
	p := newPublisher(t, url)
	requireFull(t, p, "payments.1")
	requireFull(t, p, "payments.2")
	assert.Equal(t, "payments.2", targetOf(p, "payments.2"))
}
