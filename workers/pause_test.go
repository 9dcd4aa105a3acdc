//go:build unix

package workers_test

import (
	"context"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/internal/dev/testutil/fleet"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/workers"
)

// A day has 48 of RabbitMQ's consumer timeouts. In a full run, the brokers are private and the pause
// lasts that many, and longer than Kafka's session timeout, rebalance timeout and offset retention.
const (
	consumerTimeout = 2 * time.Second
	scaledDay       = 48 * consumerTimeout
	// scaledPrefetch keeps the prefetched work within the consumer timeout, as a real service must.
	scaledPrefetch = 3
)

// Guarantee: C12.
func TestLongPauseOnKafka(t *testing.T) {
	t.Parallel()
	brokers := kafkatest.Brokers(t)
	if testmain.Full() {
		server, err := servers.StartKafka(t.Context(), t.TempDir(), servers.KafkaConfig{Settings: map[string]string{
			"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000",
		}})
		servers.Require(t, err)
		t.Cleanup(func() { require.NoError(t, server.Close()) })
		brokers = []string{server.URL()}
	}
	topic := kafkatest.New(t, brokers, 3)
	committed := func() int { return int(topic.Committed(0) + topic.Committed(1) + topic.Committed(2)) }

	p := pauseUnderLoad(t, fleet.Kafka(t, topic), 3)
	p.hold(testmain.Size(fleet.KafkaTimeout+time.Second, scaledDay))
	p.requireLag()
	require.Equal(t, p.booked, committed(), "the group has kept its offsets")
	p.deploy()
	p.resume()
}

// Guarantee: C12.
func TestLongPauseOnRabbitMQ(t *testing.T) {
	t.Parallel()
	url := servers.RequireShared(t, "AMQP_URL")
	if testmain.Full() {
		server, err := servers.StartRabbitMQ(t.Context(), t.TempDir(), servers.RabbitMQConfig{ConsumerTimeout: consumerTimeout})
		servers.Require(t, err)
		t.Cleanup(func() { require.NoError(t, server.Close()) })
		url = server.URL()
	}
	const expires = 12 * consumerTimeout
	queues := []struct {
		name      string
		arguments amqp.Table
		declare   *rabbitmq.Topology
		expires   time.Duration
	}{
		// The limit is RabbitMQ's default, which is less than a day's timeouts.
		{name: "delivery limit", arguments: amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 20}},
		{name: "classic"},
		{
			name: "expiring", arguments: amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 1000, "x-expires": expires.Milliseconds()},
			declare: &rabbitmq.Topology{Type: amqp.QueueTypeQuorum, DeliveryLimit: 1000}, expires: expires,
		},
	}
	for _, q := range testmain.Variants(0, queues) {
		t.Run(q.name, func(t *testing.T) {
			t.Parallel()
			producer := fleet.RabbitMQ(t, url, q.arguments)
			producer.Prefetch = scaledPrefetch
			producer.Declare = q.declare
			producer.Expires = q.expires

			p := pauseUnderLoad(t, producer, 1) // the replicas take turns
			p.hold(testmain.Size(consumerTimeout, scaledDay))
			if q.name == "delivery limit" { // the others are redelivered so often that no count is exact
				p.requireLag()
			}
			p.deploy()
			p.resume()
		})
	}
}

var billing = workers.Target{Subscriber: "billing"}

// pausedService is three processes that an operator has paused, while their producer continues.
type pausedService struct {
	*fleet.Fleet
	t         *testing.T
	control   *workers.Control
	producer  *fleet.Producer
	stopFlow  func()
	processes []*fleet.Process
	booked    int // when all processes had obeyed
}

// pauseUnderLoad pauses the processes once the given number of them have handled a message.
func pauseUnderLoad(t *testing.T, producer *fleet.Producer, receivers int) *pausedService {
	p := &pausedService{Fleet: fleet.New(t, pgtest.New(t)), t: t, producer: producer}
	p.control = must(workers.New(p.Pool, workers.Config{Schema: p.Schema}))
	for range 3 {
		p.processes = append(p.processes, p.Start(fleet.Spec{Subscriber: billing.Subscriber, Queue: producer.Queue}))
	}
	p.stopFlow = producer.Flow(5)
	p.Await(3, "select count(*) from %s.workers where state = 'running'")
	p.Await(receivers, "select count(*) from %s.workers where (report ->> 'handled')::int > 0")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, p.control.Pause(ctx, billing, "maintenance"))
	responses, err := p.control.Wait(ctx, billing)
	require.NoError(t, err)
	require.Len(t, responses, 3)
	p.Await(0, "select count(*) from %s.workers where state <> 'stopped' and seen_at < $1", time.Now()) // a commit may have been under way
	p.booked = p.Booked(billing.Subscriber)
	return p
}

// hold requires that nothing is booked for d, and then stops the producer.
func (p *pausedService) hold(d time.Duration) {
	require.Never(p.t, func() bool { return p.Booked(billing.Subscriber) != p.booked }, d, time.Second)
	p.stopFlow()
}

// requireLag requires that status reports the whole backlog, but no problem.
func (p *pausedService) requireLag() {
	waiting := int64(p.producer.Sent() - p.booked)
	require.Eventually(p.t, func() bool {
		s, err := status.Read(p.t.Context(), p.Pool, p.Schema)
		if err != nil {
			return false
		}
		lag := s.Find(billing.Subscriber).Lag
		return s.OK && lag != nil && *lag == waiting
	}, time.Minute, 200*time.Millisecond, "status shows a lag of %d", waiting)
}

// deploy replaces one process, and waits for readiness as a rolling deployment does.
func (p *pausedService) deploy() {
	address := porttest.Address(p.t)
	replacement := p.Start(fleet.Spec{Subscriber: billing.Subscriber, Queue: p.producer.Queue, Listen: address})
	p.AwaitReady(address)
	p.AwaitState("paused", replacement)
	p.processes[0].Stop()
	require.Equal(p.t, p.booked, p.Booked(billing.Subscriber))
}

func (p *pausedService) resume() {
	require.NoError(p.t, p.control.Resume(p.t.Context(), billing, ""))
	p.AwaitBooked(billing.Subscriber, p.producer.Sent())
	require.Zero(p.t, p.Int(p.t, "select count(*) from %s.failed_messages"))
	p.t.Logf("%d messages waited, and all %d are booked once", p.producer.Sent()-p.booked, p.producer.Sent())
}
