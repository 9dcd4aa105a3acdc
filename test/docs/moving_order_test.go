//go:build unix

package docs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func accountKey(m *consumer.Message) []byte {
	p, err := consumer.DecodeJSON[payment](m) // your handler's type
	if err != nil {
		return nil // the handler cannot decode it either, so it waits for an operator
	}
	if p.Account == 0 {
		return nil // the field is missing, and the key "0" would let one such message block all others
	}
	return strconv.AppendInt(nil, p.Account, 10)
}

// An obstacle delays the payout status "sent".
type obstacle string

const (
	handlerError obstacle = "error"
	heldLock     obstacle = "lock"
)

// payouts is a service in which the status "sent" meets an obstacle until it is repaired.
type payouts struct {
	service
	repair func()
}

func newPayouts(t *testing.T, o obstacle) payouts {
	s := newServiceWithLockTimeout(t, 100*time.Millisecond)
	s.db.MustExec(t, "create table %s.needed_by_sent (id int)")
	provideRow := func() { s.db.MustExec(t, "insert into %s.needed_by_sent values (1)") }
	if o == handlerError {
		return payouts{s, provideRow}
	}
	provideRow()
	tx, err := s.db.Begin(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = tx.Rollback(context.Background()) })
	_, err = tx.Exec(t.Context(), s.db.SQL("select from %s.needed_by_sent for update"))
	require.NoError(t, err)
	return payouts{s, func() { require.NoError(t, tx.Rollback(t.Context())) }}
}

// withEachObstacle runs test in parallel with a new service for each obstacle.
func withEachObstacle(t *testing.T, test func(*testing.T, payouts)) {
	for _, o := range []obstacle{handlerError, heldLock} {
		t.Run(string(o), func(t *testing.T) {
			t.Parallel()
			test(t, newPayouts(t, o))
		})
	}
}

func (p payouts) handler() consumer.Handler[pgx.Tx] {
	return consumer.JSON(func(ctx context.Context, tx pgx.Tx, status payment) error {
		if status.ID == "sent" {
			if err := inbox.ExecOne(ctx, tx, "update needed_by_sent set id = id"); err != nil {
				return err
			}
		}
		return p.record(ctx, tx, status.ID)
	})
}

// orderOf sends the messages, and repairs the obstacle once the last has taken effect. It returns the order of all effects.
func (p payouts) orderOf(b broker, ms ...*consumer.Message) []string {
	b.send(ms...)
	p.awaitEffect(ms[len(ms)-1].ID)
	p.repair()
	poll.Until(p.t, "every message has taken effect", func() bool {
		p.awaitRetries() // an attempt that began before the repair can still store its message
		return p.rows("handled") >= len(ms)
	})
	return p.effects()
}

// status returns a message about a payout of an account. Its name is its ID and its effect. key may be empty.
func status(name string, account int64, key string) *consumer.Message {
	m := jsonMessage(payment{ID: name, Account: account}, "message-id", name)
	m.ID = name
	if key != "" {
		m.Key = []byte(key)
		m.Headers = append(m.Headers, consumer.Header{Key: "ackafter-key", Value: m.Key}) // for RabbitMQ
	}
	return m
}

// The subtests are the rows of the table "The order".
func TestEachOrderSurvivesAFailure(t *testing.T) {
	t.Parallel()
	t.Run("The order does not matter", func(t *testing.T) {
		t.Parallel()
		onBoth().run(t, func(t *testing.T, b broker) {
			p := newPayouts(t, handlerError)
			p.start(ackafter.Consumer{Source: b.source(), Handler: p.handler(), Unordered: true})
			require.Equal(t, []string{"confirmed", "sent"}, p.orderOf(b, status("sent", 7, "7"), status("confirmed", 7, "7")))
		})
	})

	t.Run("The Kafka key is the entity", func(t *testing.T) {
		t.Parallel()
		withEachObstacle(t, func(t *testing.T, p payouts) {
			topic := newTopic(t)
			p.start(ackafter.Consumer{Source: topic.source(), Handler: p.handler()})
			order := p.orderOf(topic, status("sent", 7, "7"), status("confirmed", 7, "7"), status("other", 8, "8"))
			require.Equal(t, []string{"other", "sent", "confirmed"}, order)
		})
	})

	t.Run("Kafka records have no key", func(t *testing.T) {
		t.Parallel()
		withEachObstacle(t, func(t *testing.T, p payouts) {
			topic := newTopic(t)
			p.start(ackafter.Consumer{Source: topic.source(), Handler: p.handler(), Configure: func(c *consumer.Config[pgx.Tx]) {
				c.Key = accountKey
			}})
			order := p.orderOf(topic, status("sent", 7, ""), status("confirmed", 7, ""), status("other", 8, ""))
			require.Equal(t, []string{"other", "sent", "confirmed"}, order)
		})
		t.Run("in two partitions", func(t *testing.T) {
			t.Parallel()
			topic := kafkaTopic{kafkatest.New(t, kafkatest.Brokers(t), 2)}
			p := newPayouts(t, handlerError)
			p.start(ackafter.Consumer{Source: topic.source(), Handler: p.handler(), Configure: func(c *consumer.Config[pgx.Tx]) {
				c.MessageID = paymentID
				c.Key = accountKey
			}})
			for partition, name := range []string{"sent", "confirmed"} {
				topic.Send(partition, string(status(name, 7, "").Body))
				p.awaitRows(partition+1, "processed_messages")
			}
			p.repair()
			p.awaitRetries()
			require.Equal(t, []string{"sent", "confirmed"}, p.effects())
		})
	})

	t.Run("The Kafka key is a tenant or a type", func(t *testing.T) {
		t.Parallel()
		topic := newTopic(t)
		p := newPayouts(t, handlerError)
		p.start(ackafter.Consumer{Source: topic.source(), Handler: p.handler(), Configure: func(c *consumer.Config[pgx.Tx]) {
			c.Key = accountKey // has no effect
		}})
		order := p.orderOf(topic, status("sent", 7, "acme"), status("other account", 8, "acme"), status("other tenant", 9, "globex"))
		require.Equal(t, []string{"other tenant", "sent", "other account"}, order)
	})

	t.Run("You need order on RabbitMQ", func(t *testing.T) {
		t.Parallel()
		withEachObstacle(t, func(t *testing.T, p payouts) {
			url, channel := openChannel(t)
			require.NoError(t, channel.Confirm(false))
			queue := rabbitQueue{t, url, "ackafter-test-" + rand.Text(), channel}
			t.Cleanup(func() { _, _ = channel.QueueDelete(queue.name, false, false, false) })
			for _, replica := range []service{p.service, p.replica()} {
				source, err := declaringSource(url, queue.name, "amq.topic", queue.name+".*")
				require.NoError(t, err)
				replica.start(ackafter.Consumer{Source: source, Handler: p.handler(), Configure: func(c *consumer.Config[pgx.Tx]) {
					c.Key = accountKey
				}})
				poll.Until(t, "the replica has subscribed", func() bool { return source.Health() == nil })
			}
			// Without a single active consumer, the replicas would get these messages in turn.
			order := p.orderOf(queue, status("sent", 7, ""), status("confirmed", 7, ""), status("other", 8, ""), status("last", 8, ""))
			require.Equal(t, []string{"other", "last", "sent", "confirmed"}, order)
		})
	})

	t.Run("One key arrives from several topics or queues", func(t *testing.T) {
		t.Parallel()
		t.Run("kafka", func(t *testing.T) {
			t.Parallel()
			created, updated := newTopic(t), newTopic(t)
			requireEarlyMessageWaits(t, kafka.Group(created.Brokers, created.Group, created.Name, updated.Name), created, updated)
		})
		t.Run("rabbitmq", func(t *testing.T) {
			t.Parallel()
			created, updated := newQueue(t), newQueue(t)
			source := rabbitmq.Merge(rabbitmq.Queue(created.url, created.name), rabbitmq.Queue(updated.url, updated.name))
			requireEarlyMessageWaits(t, source, created, updated)
		})
	})
}

func TestMessagesWithoutTheFieldDoNotShareAKey(t *testing.T) {
	t.Parallel()
	topic := newTopic(t)
	p := newPayouts(t, handlerError)
	p.start(ackafter.Consumer{Source: topic.source(), Handler: p.handler(), Configure: func(c *consumer.Config[pgx.Tx]) {
		c.Key = accountKey
	}})
	withoutAccount := func(name string) *consumer.Message {
		m := jsonMessage(map[string]string{"payment_id": name}, "message-id", name)
		m.ID = name
		return m
	}
	order := p.orderOf(topic, withoutAccount("sent"), withoutAccount("unrelated"), status("other", 8, ""))
	require.Equal(t, []string{"unrelated", "other", "sent"}, order)
}

func TestOnlyAPartitionKeyInAHeaderReplacesTheKeyFunction(t *testing.T) {
	t.Parallel()
	inHeader := func(name string, account int64) *consumer.Message {
		m := jsonMessage(payment{ID: name, Account: account}, "message-id", name, "ce_partitionkey", strconv.FormatInt(account, 10))
		m.ID = name
		return m
	}
	inBody := func(name string, account int64) *consumer.Message {
		event := fmt.Sprintf(`{"specversion": "1.0", "id": %[1]q, "source": "bank", "type": "payout", "partitionkey": "%[2]d",
			"data": {"payment_id": %[1]q, "account": %[2]d}}`, name, account)
		m := jsonMessage(json.RawMessage(event), "message-id", name)
		m.ID = name
		return m
	}
	for name, tc := range map[string]struct {
		message   func(name string, account int64) *consumer.Message
		configure func(*consumer.Config[pgx.Tx])
		want      []string
	}{
		"header":              {inHeader, nil, []string{"other", "sent", "confirmed"}},
		"body":                {inBody, nil, []string{"confirmed", "other", "sent"}},
		"body and accountKey": {inBody, func(c *consumer.Config[pgx.Tx]) { c.Key = accountKey }, []string{"other", "sent", "confirmed"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			topic := newTopic(t)
			p := newPayouts(t, handlerError)
			p.start(ackafter.Consumer{Source: topic.source(), Handler: p.handler(), Configure: tc.configure})
			require.Equal(t, tc.want, p.orderOf(topic, tc.message("sent", 7), tc.message("confirmed", 7), tc.message("other", 8)))
		})
	}
}

func declaringSource(amqpURL, queue, exchange, routingKey string) (*rabbitmq.Source, error) {
	source, err := rabbitmq.New(rabbitmq.Config{URL: amqpURL, Queue: queue, Declare: &rabbitmq.Topology{
		Arguments: amqp.Table{"x-single-active-consumer": true}, // keeps the order through network faults too
		Bindings:  []rabbitmq.Binding{{Exchange: exchange, RoutingKey: routingKey}},
	}})
	return source, err
}

// requireEarlyMessageWaits lets "updated" overtake "created". source reads from both brokers.
func requireEarlyMessageWaits(t *testing.T, source consumer.Source, created, updated broker) {
	s := newService(t)
	handle := func(ctx context.Context, tx pgx.Tx, p payment) error {
		if p.ID == "updated" {
			err := inbox.ExecOne(ctx, tx, "update handled set id = id where id = 'created'")
			if errors.Is(err, pgx.ErrNoRows) {
				return consumer.TooEarly(100*time.Millisecond, time.Hour, err)
			}
			if err != nil {
				return err
			}
		}
		return s.record(ctx, tx, p.ID)
	}
	s.start(ackafter.Consumer{Source: source, Handler: consumer.JSON(handle)})
	updated.send(status("updated", 7, "7"))
	s.awaitRows(1, "failed_messages")
	created.send(status("created", 7, "7"))
	s.awaitEffect("updated")
	require.Equal(t, []string{"created", "updated"}, s.effects())
}
