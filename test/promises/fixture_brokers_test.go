//go:build unix

package promises

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// broker is a Kafka topic or a RabbitMQ queue. The faults of the workers' network do not affect its methods.
type broker interface {
	name() string
	// sibling returns another topic or queue, which does not exist until its create is called.
	sibling() broker
	create()
	// send appends messages to the queue, or to the first partition.
	send(ms ...*consumer.Message)
	// sendAndAwaitAck returns when the first worker has acknowledged m, even if earlier messages are unfinished.
	// The worker has then also sent any acknowledgement that was due before.
	sendAndAwaitAck(m *consumer.Message)
	// published returns all that the workers have published, in order and with any copies.
	published() []event
	// endSessions makes the broker notice at once that a worker is gone.
	endSessions()
}

// event is a message that a worker has published.
type event struct {
	id, key, body string
	partition     int
}

// run runs a case in parallel with the others.
func run(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		test(t, newFixture(t))
	})
}

// brokerSetups give a fixture its broker.
var brokerSetups = map[string]func(*fixture){"Kafka": (*fixture).useKafka, "RabbitMQ": (*fixture).useRabbitMQ}

// runOnBothBrokers runs a case once on Kafka, and once on RabbitMQ.
func runOnBothBrokers(t *testing.T, name string, test func(*testing.T, *fixture)) {
	for system, useBroker := range brokerSetups {
		run(t, name+"/"+system, func(t *testing.T, f *fixture) {
			useBroker(f)
			test(t, f)
		})
	}
}

// keyOf returns the customer in a text such as "alice paid".
func keyOf(text string) string {
	customer, _, _ := strings.Cut(text, " ")
	return customer
}

// message returns a message whose ID and body are text, and whose key is its customer. Equal texts give exact copies.
func (f *fixture) message(text string) *consumer.Message {
	return &consumer.Message{ID: text, Key: []byte(keyOf(text)), Time: f.began, Body: []byte(text)}
}

// send sends the message for each text.
func (f *fixture) send(texts ...string) {
	f.t.Helper()
	var ms []*consumer.Message
	for _, text := range texts {
		ms = append(ms, f.message(text))
	}
	f.broker.send(ms...)
}

// write commits an event for each text.
func (f *fixture) write(to broker, texts ...string) {
	f.t.Helper()
	require.NoError(f.t, f.writeUncommitted(to, texts...).Commit(f.t.Context()))
}

func (f *fixture) writeUncommitted(to broker, texts ...string) pgx.Tx {
	f.t.Helper()
	var events []outbox.Event
	for _, text := range texts {
		events = append(events, eventFor(to.name(), text))
	}
	tx := begin(f.t, f.db)
	require.NoError(f.t, f.outbox.Write(f.t.Context(), tx, events...))
	return tx
}

// writeEvent commits e.
func (f *fixture) writeEvent(e outbox.Event) {
	f.t.Helper()
	require.NoError(f.t, pgx.BeginFunc(f.t.Context(), f.db, func(tx pgx.Tx) error { return f.outbox.Write(f.t.Context(), tx, e) }))
}

func eventFor(topic, text string) outbox.Event {
	return outbox.Event{Topic: topic, Key: keyOf(text), Body: []byte(text)}
}

// received returns the bodies that a receiver would handle: the first event with each ID. It requires that the
// events have their keys, and that each key stays in one partition.
func (f *fixture) received(from broker) (bodies []string) {
	f.t.Helper()
	seen := map[string]bool{}
	partitions := map[string]int{}
	for _, e := range from.published() {
		require.NotEmpty(f.t, e.id)
		require.Equal(f.t, keyOf(e.body), e.key)
		if partition, known := partitions[e.key]; known {
			require.Equal(f.t, partition, e.partition, "the partition of %q", e.body)
		}
		partitions[e.key] = e.partition
		if !seen[e.id] {
			bodies = append(bodies, e.body)
		}
		seen[e.id] = true
	}
	return bodies
}

// numbered returns the texts "alice paid 01", "alice paid 02" and so on.
func numbered(n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprintf("alice paid %02d", i+1))
	}
	return texts
}
