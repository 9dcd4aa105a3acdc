package rabbitmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestRestartsNearTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	// For each limit: how many warnings the log has after each run of a worker that settles nothing.
	for deliveries, warnings := range map[int][]int{-1: {0, 0, 0}, 1: {0, 1}, 6: {0, 0, 0, 0, 0, 1, 2}} {
		t.Run(fmt.Sprint(deliveries), func(t *testing.T) {
			t.Parallel()
			c := newClient(t, brokerURL(t), nil)
			c.delete()
			var log logBuffer
			s := newSource(t, rabbitmq.Config{URL: brokerURL(t), Queue: c.queue, Logger: log.logger(),
				Declare: &rabbitmq.Topology{Type: "quorum", DeliveryLimit: deliveries, DeadLetterExchange: "amq.fanout", Arguments: atLeastOnce()}})
			require.NoError(t, s.Check(t.Context(), plan(t)))
			c.send("a", "b", "c")
			for run, want := range warnings {
				w := start(t, s)
				for range 3 { // none is lost yet
					w.next()
				}
				w.stop()
				require.Equal(t, want, log.count("nearing the queue's delivery limit"), "run %d:\n%s", run, &log)
			}
		})
	}
}

// RabbitMQ 4.0 changed how "no limit" is declared. Both forms can be consumed, with a warning for
// the one that this broker interprets differently.
func TestNoDeliveryLimitOnAnExistingQueue(t *testing.T) {
	t.Parallel()
	var warnings []string
	p := plan(t)
	p.Warn = func(problem string) { warnings = append(warnings, problem) }
	for _, args := range []amqp.Table{{"x-queue-type": "quorum"}, {"x-queue-type": "quorum", "x-delivery-limit": int64(-1)}} {
		c := newClient(t, brokerURL(t), args)
		s := newSource(t, rabbitmq.Config{URL: brokerURL(t), Queue: c.queue, Declare: &rabbitmq.Topology{Type: "quorum", DeliveryLimit: -1}})
		require.NoError(t, s.Check(t.Context(), p))
		c.send("a")
		start(t, s).want("a")
	}
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "x-delivery-limit")
}

// No handler returns before its runner stops, and there are more starts than the limit allows.
//
// Guarantee: B11.
func TestRestartsDeleteNoPrefetchedMessage(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]int{"ordered": 7, "unordered": 7, "no keys": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const deliveries = 4
			l := newLedger(t, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": int64(deliveries)})
			l.add(100, keys) // a runner stops fetching once half of its buffer is full
			config := rabbitmq.Config{URL: brokerURL(t), Queue: l.queue, Declare: &rabbitmq.Topology{Type: amqp.QueueTypeQuorum, DeliveryLimit: deliveries}}
			settings := func(c *consumer.Config[pgx.Tx]) {
				c.Unordered = name == "unordered"
				c.DrainTimeout = time.Millisecond
			}
			for run := range deliveries + 2 {
				runner := l.replica("failing", newSource(t, config), make(chan struct{}), settings)
				stop := runInBackground(t, runner)
				if run < deliveries/2 {
					poll.Equal(t, fmt.Sprint("the held and the stored messages of run ", run), [2]int{l.sent, 0}, func() (counts [2]int) {
						for _, stream := range runner.Health().Streams {
							counts[0] += stream.Held
						}
						counts[1] = l.db.Int(t, "select count(*) from %s.failed_messages")
						return counts
					})
				} else {
					poll.Equal(t, "the stored messages", l.sent, func() int { return l.db.Int(t, "select count(*) from %s.failed_messages") })
				}
				stop()
			}
			runInBackground(t, l.replica("fixed", newSource(t, config), nil, func(c *consumer.Config[pgx.Tx]) { c.Unordered = name == "unordered" }))
			l.audit()
		})
	}
}
