package nats_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// oldConsumer is replaced by consumerName.
const oldConsumer = "old"

// requireREADMESays ties the steps of a test to their text.
func requireREADMESays(t *testing.T, steps ...string) {
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	text := strings.Join(strings.Fields(string(readme)), " ")
	for _, step := range steps {
		require.True(t, strings.Contains(text, step), "the README does not say %q", step)
	}
}

// oldWorker books messages without the library, so a message that it has booked must not be delivered again.
type oldWorker struct {
	*broker
	db       *pgtest.DB
	consumer jetstream.Consumer
}

func newOldWorker(t *testing.T, retention jetstream.RetentionPolicy) oldWorker {
	b := connect(t, startServer(t, server.Options{}).ClientURL())
	b.setStream(jetstream.StreamConfig{Retention: retention})
	old, err := b.js.CreateConsumer(t.Context(), streamName, jetstream.ConsumerConfig{Durable: oldConsumer, FilterSubject: subject, MaxDeliver: 2})
	require.NoError(t, err)
	return oldWorker{broker: b, db: newLedger(t), consumer: old}
}

func (w oldWorker) next() jetstream.Msg {
	m, err := w.consumer.Next()
	require.NoError(w.t, err)
	return m
}

func (w oldWorker) book(m jetstream.Msg) {
	w.db.MustExec(w.t, "insert into %s.effects (key, n) values ($1, $2::text::int)", m.Headers().Get("ackafter-key"), string(m.Data()))
	require.NoError(w.t, m.DoubleAck(w.t.Context()))
}

func (w oldWorker) state() *jetstream.ConsumerInfo {
	state, err := w.consumer.Info(w.t.Context())
	require.NoError(w.t, err)
	return state
}

// exhaust rejects m until it reaches MaxDeliver. The server notices that at the next request for messages.
func (w oldWorker) exhaust(m jetstream.Msg) {
	require.NoError(w.t, m.Nak())
	require.NoError(w.t, w.next().Nak())
	poll.Until(w.t, "the server has given up", func() bool {
		_, err := w.consumer.Next(jetstream.FetchMaxWait(100 * time.Millisecond))
		require.Error(w.t, err)
		return w.state().NumAckPending == 0
	})
}

func (w oldWorker) deleteConsumer() {
	require.NoError(w.t, w.js.DeleteConsumer(w.t.Context(), streamName, oldConsumer))
}

// runApp returns when an app has drained consumerName.
func (w oldWorker) runApp() {
	app := openApp(w.t, pgtest.URL(w.t), w.db.Schema)
	app.Consume(ackafter.Consumer{Name: "billing", Source: nats.Consumer(w.url, streamName, consumerName), Handler: recordIn(w.db.Schema)})
	background(w.t, app.Run)
	poll.Until(w.t, "the consumer is drained", func() bool {
		info := w.info()
		return info.NumPending == 0 && info.NumAckPending == 0
	})
}

// Of ten messages, the old worker has booked all but the third, which has reached MaxDeliver. Five more are the backlog.
func TestReplacingAConsumerWithEachRetentionPolicy(t *testing.T) {
	t.Parallel()
	requireREADMESays(t,
		"If the consumer's `NumAckPending` is not 0 afterwards",
		"an `OptStartSeq` of the old one's `Delivered.Stream` plus one",
		"Once that exists, delete the old consumer",
		"With `WorkQueuePolicy`, delete the old consumer before step 2, and set no start")
	for retention, want := range map[jetstream.RetentionPolicy]struct{ booked, keptAtMost int }{
		jetstream.LimitsPolicy:    {booked: 14, keptAtMost: 15},
		jetstream.InterestPolicy:  {booked: 14, keptAtMost: 1}, // the server can keep the third message
		jetstream.WorkQueuePolicy: {booked: 15},                // the new consumer gets the third message
	} {
		t.Run(retention.String(), func(t *testing.T) {
			t.Parallel()
			w := newOldWorker(t, retention)
			w.send(0, 10)
			var rejected jetstream.Msg
			for n := range 10 {
				if m := w.next(); n == 2 {
					rejected = m
				} else {
					w.book(m)
				}
			}
			w.exhaust(rejected)
			w.send(10, 5)

			replacement := pinned(time.Minute, time.Minute)
			replacement.FilterSubject = subject
			if retention == jetstream.WorkQueuePolicy {
				w.deleteConsumer()
				w.setConsumer(replacement)
			} else {
				replacement.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
				replacement.OptStartSeq = w.state().Delivered.Stream + 1
				w.setConsumer(replacement)
				w.deleteConsumer()
			}
			w.runApp()
			assertOnceAndInOrder(t, w.db, want.booked)
			assert.Equal(t, 5, w.db.Int(t, "select count(*) from %s.effects where n >= 10"), "effects of the backlog")
			poll.Until(t, "the stream has deleted what is acknowledged", func() bool { return w.stored() <= want.keptAtMost })
		})
	}
}

// An audit's consumer keeps the five messages whose effects the restore has lost. Five more are the backlog.
func TestConsumerAfterARestoreLeavesAnInterestStreamEmpty(t *testing.T) {
	t.Parallel()
	requireREADMESays(t, "Once the new consumer exists, delete the old one")
	w := newOldWorker(t, jetstream.InterestPolicy)
	_, err := w.js.CreateConsumer(t.Context(), streamName, jetstream.ConsumerConfig{Durable: "audit"})
	require.NoError(t, err)
	start := time.Now().Add(-time.Minute)
	w.send(0, 10)
	for range 5 {
		require.NoError(t, w.next().DoubleAck(t.Context()))
	}

	replacement := pinned(time.Minute, time.Minute)
	replacement.FilterSubject = subject
	replacement.DeliverPolicy = jetstream.DeliverByStartTimePolicy
	replacement.OptStartTime = &start
	w.setConsumer(replacement)
	w.deleteConsumer()
	w.runApp()
	assertOnceAndInOrder(t, w.db, 10)
	require.NoError(t, w.js.DeleteConsumer(t.Context(), streamName, "audit"))
	poll.Equal(t, "the stream's messages", 0, w.stored)
}
