//go:build unix && cluster

package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/outbox"
)

// Guarantee: B4.
func TestRabbitMQ(t *testing.T) {
	c, err := servers.StartRabbitMQCluster(t.Context(), t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	declare(t, c.Nodes[0], topic, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, amqp.SingleActiveConsumerArg: true})

	t.Run("configuration errors", func(t *testing.T) { testRabbitMQErrors(t, c) })
	t.Run("failover", func(t *testing.T) { testRabbitMQFailover(t, c) })
	t.Run("unavailable queues", func(t *testing.T) { testUnavailableQueues(t, c) })
}

// declare creates a queue whose leader is node.
func declare(t *testing.T, node *servers.RabbitMQ, queue string, args amqp.Table) {
	conn, ch := connect(t, node.URL())
	defer conn.Close()
	_, err := ch.QueueDeclare(queue, true, false, false, false, args)
	require.NoError(t, err)
}

func guest(password string) func(context.Context) (string, string, error) {
	return func(context.Context) (string, string, error) { return "guest", password, nil }
}

// rabbitMQClients returns a source and a publisher with default timeouts.
func rabbitMQClients(t *testing.T, c *servers.RabbitMQCluster, changes ...func(*rabbitmq.Config)) (*rabbitmq.Source, *rabbitmq.Publisher) {
	config := rabbitmq.Config{
		URL: strings.Join(c.Mutual, ","), Credentials: guest("guest"), Queue: topic, Key: rabbitmq.EventKey,
		AMQP: amqp.Config{TLSClientConfig: &tls.Config{RootCAs: c.Certificate.Roots, Certificates: []tls.Certificate{c.Certificate.Pair}}},
	}
	for _, change := range changes {
		change(&config)
	}
	source, err := rabbitmq.New(config)
	require.NoError(t, err)
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: config.URL, Credentials: config.Credentials, AMQP: config.AMQP})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, publisher.Close()) })
	return source, publisher
}

// The limit for progress includes the election of a leader, which AMQP does not expose.
func testRabbitMQFailover(t *testing.T, c *servers.RabbitMQCluster) {
	ctx := t.Context()
	declared := func(r *rabbitmq.Config) { // otherwise the replicas take turns, and wait for a dead node
		r.Declare = &rabbitmq.Topology{Type: amqp.QueueTypeQuorum, Arguments: amqp.Table{amqp.SingleActiveConsumerArg: true}}
	}
	first, publisher := rabbitMQClients(t, c, declared)
	second, _ := rabbitMQClients(t, c, declared)
	l := startLoad(t, publisher)
	l.startWorker(first, nil)
	l.startWorker(second, nil)
	l.awaitRound(3)

	// This publisher is connected to a surviving node, and first uses a queue during its election.
	declare(t, c.Nodes[0], "election", amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	_, early := rabbitMQClients(t, c, func(r *rabbitmq.Config) { r.URL = c.Mutual[1] })
	require.ErrorContains(t, publish(t, early, timeout, "missing")[0], "no queue is bound")

	require.NoError(t, c.Nodes[0].Kill(ctx)) // also the node of the load's connections
	t.Logf("publishing during the election: %v", publish(t, early, time.Second, "election")[0])
	l.expectProgress("leader killed")
	l.await("the new leader", func() bool { return publish(t, early, timeout, "election")[0] == nil })
	require.NoError(t, c.Nodes[0].Start(ctx))
	l.expectProgress("former leader restarted")
	for _, id := range []int{1, 2, 0} { // follows the connections
		require.NoError(t, c.Nodes[id].Stop(ctx))
		l.expectProgress("node %d stopped", id)
		require.NoError(t, c.Nodes[id].Start(ctx))
		l.expectProgress("node %d restarted", id)
	}
	l.audit()
}

// Two dead nodes leave a classic queue without its node and a quorum queue without a majority. The
// quorum queue's leader survives, and blocks every channel that publishes to it.
func testUnavailableQueues(t *testing.T, c *servers.RabbitMQCluster) {
	declare(t, c.Nodes[0], "available", nil)
	declare(t, c.Nodes[0], "quorum", amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	declare(t, c.Nodes[1], "classic", nil)
	require.NoError(t, errors.Join(c.Nodes[1].Kill(t.Context()), c.Nodes[2].Kill(t.Context())))
	_, publisher := rabbitMQClients(t, c)
	l := startLoad(t, publisher)
	var events []outbox.Event
	for key := range keys {
		for _, queue := range []string{"quorum", "classic", "available"} {
			events = append(events, outbox.Event{Topic: queue, Key: strconv.Itoa(key)})
		}
	}
	for _, phase := range []string{"first events", "later events"} {
		require.NoError(t, l.commit(t.Context(), events))
		took := l.await(phase, func() bool {
			return l.db.Int(t, "select count(*) from %s.outbox where aggregatetype = 'available'") == 0
		})
		t.Logf("%s reached the available queue after %v", phase, took.Round(time.Millisecond))
		assert.Less(t, took, recoveryLimit, phase)
	}
	for _, queue := range []string{"quorum", "classic"} {
		assert.ErrorIs(t, publish(t, publisher, 2*time.Second, queue)[0], brokers.ErrBackPressure, queue)
		assert.Equal(t, 2*keys, l.db.Int(t, "select count(*) from %s.outbox where aggregatetype = $1", queue), queue)
	}
	assert.Zero(t, l.db.Int(t, "select count(*) from %s.failed_messages"))
	assert.NoError(t, c.Nodes[0].Kill(t.Context())) // ends the pending probes, so that the dispatcher stops at once
}

func testRabbitMQErrors(t *testing.T, c *servers.RabbitMQCluster) {
	for want, change := range map[string]func(*rabbitmq.Config){
		"password.*Config.Credentials":        func(r *rabbitmq.Config) { r.Credentials = guest("wrong") },
		"not trusted.*RootCAs":                func(r *rabbitmq.Config) { r.AMQP.TLSClientConfig.RootCAs = nil },
		"client certificate.*TLSClientConfig": func(r *rabbitmq.Config) { r.AMQP.TLSClientConfig.Certificates = nil },
	} {
		t.Run(want, func(t *testing.T) {
			source, publisher := rabbitMQClients(t, c, change)
			assert.Regexp(t, want, fmt.Sprint(check(t, source)))
			err := publish(t, publisher, timeout, topic)[0]
			assert.Regexp(t, want, fmt.Sprint(err))
			assert.ErrorIs(t, err, consumer.ErrOutage, "the event must not lose an attempt")
		})
	}
}

// An alarm blocks every queue, so it is an outage and not back pressure.
func TestRabbitMQAlarm(t *testing.T) {
	node, err := servers.StartRabbitMQ(t.Context(), t.TempDir(), servers.RabbitMQConfig{Settings: map[string]string{"vm_memory_high_watermark.relative": "0.00001"}})
	servers.Require(t, err)
	t.Cleanup(func() { assert.NoError(t, errors.Join(node.Kill(context.Background()), node.Close())) })
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: node.URL()})
	require.NoError(t, err)
	defer publisher.Close()
	err = publish(t, publisher, 3*time.Second, "a", "b")[1]
	require.ErrorIs(t, err, consumer.ErrOutage)
	require.ErrorContains(t, err, "alarm")
}
