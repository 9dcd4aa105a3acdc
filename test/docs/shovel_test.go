//go:build unix

package docs

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestShovelReturnsDeadLettersWithTheirRoutingKeys(t *testing.T) {
	t.Parallel()
	const payments = 20
	dir := t.TempDir()
	broker, err := servers.StartRabbitMQ(t.Context(), dir, servers.RabbitMQConfig{})
	servers.Require(t, err)
	t.Cleanup(func() { assert.NoError(t, broker.Close()) })
	conn, err := amqp.Dial(broker.URL())
	require.NoError(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(t, err)
	for _, name := range []string{"orders", "billing.dead"} {
		require.NoError(t, declareExchange(broker.URL(), name, amqp.ExchangeFanout))
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		require.NoError(t, err)
		require.NoError(t, ch.QueueBind(name, "", name, false, nil))
	}
	deadLetters := func() int {
		queue, err := ch.QueueDeclarePassive("billing.dead", true, false, false, false, nil)
		require.NoError(t, err)
		return queue.Messages
	}
	for i := range payments {
		require.NoError(t, ch.Publish("orders", "order.paid", false, false, amqp.Publishing{MessageId: fmt.Sprint("p-", i)}))
	}
	s := newService(t)
	repair := startBrokenConsumer(s, broker.URL())
	poll.Equal(t, "the dead letters", payments, deadLetters)
	s.awaitRows(0, "failed_messages")
	repair()

	sh := shell{t, dir}
	commands := blocksOf(t, "docs/rabbitmq-runbook.md", "Replaying messages", "sh")[0]
	environment := rabbitMQToolsEnvironment(t, dir)
	runCommands := func() error {
		c := sh.run(commands, environment...)
		select { // each tool starts an Erlang VM, so on a busy machine they can exceed the timeout of Wait
		case <-c.Exited():
		case <-time.After(5 * time.Minute):
		}
		return c.Wait()
	}
	require.NoError(t, declareExchange(broker.URL(), "billing.back", amqp.ExchangeFanout))
	require.Error(t, runCommands(), "without a binding")
	require.Equal(t, payments, deadLetters())

	require.NoError(t, ch.QueueBind("orders", "", "billing.back", false, nil))
	require.NoError(t, runCommands())
	s.awaitRows(payments, "processed_messages")
	require.Equal(t, payments, s.rows("handled where id ~ '^p-'"))
	require.Zero(t, deadLetters())
}

// startBrokenConsumer skips unknown routing keys, and dead-letters the other messages until repair is called.
func startBrokenConsumer(s service, url string) (repair func()) {
	dead, err := rabbitmq.NewDeadLetter(rabbitmq.DeadLetterConfig{URL: url, Exchange: "billing.dead"})
	require.NoError(s.t, err)
	var repaired atomic.Bool
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		switch {
		case m.Topic != "order.paid":
			return nil
		case !repaired.Load():
			return consumer.Permanent(assert.AnError)
		}
		return s.Handle(ctx, tx, m)
	}
	s.start(ackafter.Consumer{
		Source: rabbitmq.Queue(url, "orders"), Handler: consumer.HandlerFunc[pgx.Tx](handle), Unordered: true,
		Configure: func(c *consumer.Config[pgx.Tx]) { c.DeadLetter = dead },
	})
	return func() { repaired.Store(true) }
}

// rabbitMQToolsEnvironment points rabbitmqctl and rabbitmq-plugins at the private broker in dir, and at no other.
func rabbitMQToolsEnvironment(t *testing.T, dir string) []string {
	state, err := os.ReadFile(filepath.Join(dir, "server.json"))
	require.NoError(t, err)
	var server struct{ Ports []int }
	require.NoError(t, json.Unmarshal(state, &server))
	require.Len(t, server.Ports, 3, "AMQP, Erlang distribution and epmd")
	return []string{
		"PATH=" + filepath.Dir(servers.RequireProgram(t, "rabbitmq-server")) + ":" + os.Getenv("PATH"),
		"HOME=" + filepath.Join(dir, "data", "home"),
		"RABBITMQ_NODENAME=ackafter@localhost",
		"RABBITMQ_CONF_ENV_FILE=" + filepath.Join(dir, "data", "rabbitmq-env.conf"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(dir, "data", "enabled_plugins"),
		"RABBITMQ_CTL_ERL_ARGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
		"ERL_EPMD_ADDRESS=127.0.0.1",
		fmt.Sprint("ERL_EPMD_PORT=", server.Ports[2]),
	}
}
