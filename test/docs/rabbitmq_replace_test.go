//go:build unix

package docs

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// A queueMove is a service that follows "Replacing a queue" of docs/rabbitmq-runbook.md. It has one producer that publishes to an
// exchange, and one that publishes by the queue's name. They publish after every step, and all messages have one key.
type queueMove struct {
	service
	url        string
	channel    *amqp.Channel
	binding    rabbitmq.Binding
	namedQueue string   // to which the second producer publishes; empty while it is stopped
	sent       []string // the IDs, in order
	stop       func()
}

func TestReplacingALiveQueue(t *testing.T) {
	t.Parallel()
	url, channel := openChannel(t)
	require.NoError(t, channel.Confirm(false))
	oldQueue := "ackafter-test-" + rand.Text()
	newQueue := oldQueue + ".ordered"
	t.Cleanup(func() {
		_, _ = channel.QueueDelete(oldQueue, false, false, false)
		_, _ = channel.QueueDelete(newQueue, false, false, false)
	})
	binding := rabbitmq.Binding{Exchange: "amq.topic", RoutingKey: oldQueue}
	bindings := []rabbitmq.Binding{binding}
	arguments := amqp.Table{"x-single-active-consumer": true}
	m := &queueMove{service: newService(t), url: url, channel: channel, binding: binding, namedQueue: oldQueue, stop: func() {}}
	m.deploy(oldQueue, rabbitmq.Topology{Bindings: bindings})
	m.publish()

	oldTopology := rabbitmq.Topology{} // step 1
	m.deploy(oldQueue, oldTopology)
	m.publish()
	m.stop() // so that the old queue has a backlog
	m.publish()

	m.namedQueue = "" // step 2
	m.publish()

	_, err := channel.QueueDeclare(newQueue, true, false, false, false, arguments) // step 3
	require.NoError(t, err)
	require.NoError(t, channel.QueueBind(newQueue, binding.RoutingKey, binding.Exchange, false, nil))
	m.publish()
	require.NoError(t, channel.QueueUnbind(oldQueue, binding.RoutingKey, binding.Exchange, nil))
	m.publish()
	m.namedQueue = newQueue
	m.deploy(oldQueue, oldTopology) // a worker can restart at any time
	m.publish()

	m.drain(oldQueue) // step 4
	m.publish()
	m.deploy(newQueue, rabbitmq.Topology{Arguments: arguments, Bindings: bindings})
	m.publish()
	m.drain(newQueue)

	require.Equal(t, m.sent, slices.DeleteFunc(m.effects(), func(id string) bool { return strings.HasPrefix(id, "end of") }))
	require.Zero(t, m.waitingIn(oldQueue))
}

// deploy replaces the worker by one that declares and reads queue.
func (m *queueMove) deploy(queue string, topology rabbitmq.Topology) {
	m.stop()
	source, err := rabbitmq.New(rabbitmq.Config{URL: m.url, Queue: queue, Declare: &topology})
	require.NoError(m.t, err)
	m.stop = m.replica().start(ackafter.Consumer{Source: source, Handler: m.service})
	poll.Until(m.t, "the source consumes", func() bool { return source.Health() == nil })
}

// publish sends three messages from each running producer.
func (m *queueMove) publish() {
	for range 3 {
		m.send(m.nextID(), m.binding.Exchange, m.binding.RoutingKey)
		if m.namedQueue != "" {
			m.send(m.nextID(), "", m.namedQueue)
		}
	}
}

func (m *queueMove) nextID() string {
	id := fmt.Sprint("payment-", len(m.sent))
	m.sent = append(m.sent, id)
	return id
}

func (m *queueMove) send(id, exchange, routingKey string) {
	publishing := amqp.Publishing{MessageId: id, Headers: amqp.Table{"ackafter-key": "7"}}
	confirmation, err := m.channel.PublishWithDeferredConfirm(exchange, routingKey, false, false, publishing)
	require.NoError(m.t, err)
	confirmed, err := confirmation.WaitContext(m.t.Context())
	require.NoError(m.t, err)
	require.True(m.t, confirmed)
}

// drain waits until the worker has handled every message in queue, and stops it. AMQP does not count unacknowledged
// messages, so a last message shows when the worker has reached the end.
func (m *queueMove) drain(queue string) {
	m.send("end of "+queue, "", queue)
	m.awaitEffect("end of " + queue)
	m.stop()
}

func (m *queueMove) waitingIn(queue string) int {
	state, err := m.channel.QueueDeclarePassive(queue, true, false, false, false, nil)
	require.NoError(m.t, err)
	return state.Messages
}
