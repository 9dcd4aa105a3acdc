//go:build unix

package rabbitmq_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const (
	shortConsumerTimeout = 2 * time.Second
	// outageTimeouts exceeds the delivery limit of 20, which is the default since RabbitMQ 4.0.
	outageTimeouts = 25
)

// One key's dependency is unavailable for 25 real consumer timeouts. All other timers have their defaults.
//
// Guarantee: B3.
func TestWaitingMessageOutlastsConsumerTimeouts(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	server, err := servers.StartRabbitMQ(t.Context(), t.TempDir(), servers.RabbitMQConfig{ConsumerTimeout: shortConsumerTimeout})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, server.Close()) })

	// The cases mostly wait, so they share one outage instead of taking turns as parallel subtests.
	var down atomic.Bool
	down.Store(true)
	var cases []*timeoutCase
	for _, declared := range []bool{false, true} {
		for _, unordered := range []bool{false, true} {
			for _, busy := range []bool{false, true} {
				c := &timeoutCase{declared: declared, unordered: unordered, busy: busy}
				c.start(t, server.URL(), &down)
				cases = append(cases, c)
			}
		}
	}
	for _, c := range cases {
		c.send("waiting", "down")
		poll.Until(t, "the message fails", func() bool { return c.failures.Load() > 0 })
	}

	duringTimeouts(t, server.URL(), func() {
		for _, c := range cases {
			if c.busy {
				c.sendHealthy()
			}
		}
	})
	for _, c := range cases {
		for range 5 {
			c.sendHealthy()
		}
	}
	for _, c := range cases {
		t.Run(c.name()+"/other keys continue", func(t *testing.T) {
			poll.Within(limit, func() bool { return c.effects(t, "healthy%") >= c.healthy })
			require.Equal(t, c.healthy, c.effects(t, "healthy%"))
		})
	}

	down.Store(false)
	for _, c := range cases {
		t.Run(c.name()+"/takes effect", func(t *testing.T) {
			poll.Within(2*time.Minute, func() bool { return c.effects(t, "waiting") > 0 })
			require.Equal(t, 1, c.effects(t, "waiting"))
		})
	}
}

// duringTimeouts calls tick regularly, until the broker has taken a message back outageTimeouts times.
func duringTimeouts(t *testing.T, url string, tick func()) {
	c := newClient(t, url, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 2 * outageTimeouts})
	c.send("never acknowledged")
	w := start(t, newSource(t, rabbitmq.Config{URL: url, Queue: c.queue, Logger: slog.New(slog.DiscardHandler)}))
	defer w.stop()
	w.next()
	ticker := time.NewTicker(200 * time.Millisecond)
	defer ticker.Stop()
	deadline := time.After(5 * outageTimeouts * shortConsumerTimeout)
	for timeouts := 0; timeouts < outageTimeouts; {
		select {
		case <-w.got:
			timeouts++
		case <-ticker.C:
			tick()
		case <-deadline:
			t.Fatalf("only %d timeouts", timeouts)
		}
	}
}

// timeoutCase is an app with its own schema and quorum queue.
type timeoutCase struct {
	declared  bool // by the source, with a single active consumer
	unordered bool
	busy      bool // otherwise no other message arrives until the last timeout

	db       *pgtest.DB
	producer *client
	healthy  int // messages sent
	failures atomic.Int64
}

func (c *timeoutCase) name() string {
	return fmt.Sprintf("declared=%t,unordered=%t,busy=%t", c.declared, c.unordered, c.busy)
}

// start runs the app. Its handler reports an outage for the key "down" while down is set.
func (c *timeoutCase) start(t *testing.T, url string, down *atomic.Bool) {
	c.db = pgtest.New(t)
	c.db.MustExec(t, "create table %s.effects (id text)")
	log := new(logBuffer)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the log of %s:\n%s", c.name(), log)
		}
	})

	config := rabbitmq.Config{URL: url, Logger: log.logger()}
	arguments := amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": 20}
	if c.declared {
		arguments[amqp.SingleActiveConsumerArg] = true
		config.Declare = &rabbitmq.Topology{
			Type:          amqp.QueueTypeQuorum,
			DeliveryLimit: 20,
			Arguments:     amqp.Table{amqp.SingleActiveConsumerArg: true},
		}
	}
	c.producer = newClient(t, url, arguments)
	config.Queue = c.producer.queue

	app, err := ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL: pgtest.URL(t),
		Schema:      c.db.Schema,
		Keep:        30 * 24 * time.Hour,
		Logger:      log.logger(),
	})
	require.NoError(t, err)
	t.Cleanup(app.Close)
	app.Consume(ackafter.Consumer{
		Name:      "billing",
		Source:    newSource(t, config),
		Workers:   2,
		Unordered: c.unordered,
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if string(m.Key) == "down" && down.Load() {
				c.failures.Add(1)
				return consumer.ErrOutage
			}
			return inbox.ExecOne(ctx, tx, c.db.SQL("insert into %s.effects values ($1)"), m.ID)
		}),
	})
	runInBackground(t, app)
}

func (c *timeoutCase) send(id, key string) {
	c.producer.sendAll(amqp.Publishing{MessageId: id, Timestamp: time.Now(), Headers: amqp.Table{"ackafter-key": key}})
}

func (c *timeoutCase) sendHealthy() {
	c.healthy++
	id := fmt.Sprint("healthy-", c.healthy)
	c.send(id, id)
}

func (c *timeoutCase) effects(t *testing.T, pattern string) int {
	return c.db.Int(t, "select count(*) from %s.effects where id like $1", pattern)
}
