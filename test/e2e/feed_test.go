package e2e

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// feed abstracts the broker for tests that run on both RabbitMQ and Kafka.
type feed interface {
	// publish returns when the messages are stored. Those without an ID have none.
	publish(ms ...*consumer.Message)
	// workerConfig configures a worker that consumes the feed.
	workerConfig() workerConfig
	// stopDrained stops a worker once the broker has nothing left to deliver.
	stopDrained(k *worker)
}

// onBrokers runs a test once per broker, each with its own fixture.
func onBrokers(t *testing.T, test func(t *testing.T, fx *fixture, f feed)) {
	t.Run("rabbitmq", func(t *testing.T) {
		t.Parallel()
		fx := newFixture(t)
		test(t, fx, rabbitFeed{fx})
	})
	t.Run("kafka", func(t *testing.T) {
		t.Parallel()
		fx := newFixture(t)
		test(t, fx, newKafkaFeed(t, fx))
	})
}

func message(id, body string) *consumer.Message {
	return &consumer.Message{ID: id, Body: []byte(body)}
}

type rabbitFeed struct{ fx *fixture }

func (f rabbitFeed) publish(ms ...*consumer.Message) {
	f.fx.t.Helper()
	for _, m := range ms {
		f.fx.q.publish(amqp.Publishing{MessageId: m.ID, Body: m.Body, Timestamp: m.Time, Headers: amqp.Table{"key": m.Key}})
	}
}

func (f rabbitFeed) workerConfig() workerConfig {
	p := f.fx.fastRetryConfig()
	p.Rabbit.Key = func(d *amqp.Delivery) []byte {
		key, _ := d.Headers["key"].([]byte)
		return key
	}
	return p
}

// stopDrained cannot see in-flight deliveries, so the last message must have arrived.
func (f rabbitFeed) stopDrained(k *worker) {
	f.fx.t.Helper()
	poll.Until(f.fx.t, "nothing is left", func() bool { return k.held() == 0 && f.fx.q.ready() == 0 })
	k.stop()
	f.fx.q.requireReady(0)
}

type kafkaFeed struct {
	fx        *fixture
	topic     *kafkatest.Topic
	published int64
}

func newKafkaFeed(t *testing.T, fx *fixture) *kafkaFeed {
	return &kafkaFeed{fx: fx, topic: kafkatest.New(t, kafkatest.Brokers(t), 1)}
}

func (f *kafkaFeed) publish(ms ...*consumer.Message) {
	f.fx.t.Helper()
	records := make([]*consumer.Message, len(ms))
	for i, m := range ms {
		r := *m
		if m.ID != "" {
			r.Headers = append(slices.Clone(r.Headers), consumer.Header{Key: "id", Value: []byte(m.ID)})
		}
		records[i] = &r
	}
	require.NoError(f.fx.t, f.topic.Publish(f.fx.t.Context(), records...))
	f.published += int64(len(ms))
}

func (f *kafkaFeed) workerConfig() workerConfig {
	f.fx.t.Helper()
	p := f.fx.fastRetryConfig()
	p.MessageID = consumer.HeaderID("id")
	source, err := kafka.New(kafka.Config{
		Brokers: f.topic.Brokers, Group: f.topic.Group, Topics: []string{f.topic.Name},
		CommitInterval: 20 * time.Millisecond, Logger: f.fx.log.logger(),
	})
	require.NoError(f.fx.t, err)
	p.Source = source
	return p
}

func (f *kafkaFeed) stopDrained(k *worker) {
	f.fx.t.Helper()
	poll.Until(f.fx.t, "all is settled", func() bool { return k.held() == 0 && f.committed() == f.published })
	k.stop()
}

func (f *kafkaFeed) committed() int64 {
	res, err := f.topic.API.OffsetFetch(f.fx.t.Context(), &kafkago.OffsetFetchRequest{
		GroupID: f.topic.Group, Topics: map[string][]int{f.topic.Name: {0}},
	})
	if err != nil || len(res.Topics[f.topic.Name]) != 1 {
		return -1
	}
	return res.Topics[f.topic.Name][0].CommittedOffset
}

// fastRetryConfig is workerConfig with short delayed retries.
func (fx *fixture) fastRetryConfig() workerConfig {
	p := fx.workerConfig()
	p.RetryPoll = 20 * time.Millisecond
	return p
}

// aside lists each failed message's ID, reason, attempts and state: "later" or "for good".
func (fx *fixture) aside() []string {
	fx.t.Helper()
	rows, err := fx.db.Query(context.Background(), fx.db.SQL(`select message_id || ' ' || reason || ' ' || attempts || ' '
		|| case when next_attempt_at is null then 'for good' else 'later' end from %s.failed_messages order by sequence`))
	require.NoError(fx.t, err)
	all, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(fx.t, err)
	return all
}

// requireOneEffect requires that the message has taken effect once, at that
// attempt, and is not set aside.
func (fx *fixture) requireOneEffect(id string, attempt int) {
	fx.t.Helper()
	require.Equal(fx.t, 1, fx.db.Int(fx.t, "select count(*) from %s.effects where message_id = $1", id), "effects of %s", id)
	require.Equal(fx.t, attempt, fx.db.Int(fx.t, "select attempt from %s.effects where message_id = $1", id), "attempt of %s", id)
	require.Zero(fx.t, fx.db.Int(fx.t, "select count(*) from %s.failed_messages where message_id = $1", id), "%s is still set aside", id)
}

// setAsideLog records the calls of OnSetAside.
type setAsideLog struct {
	mu    sync.Mutex
	calls []string
}

func newSetAsideLog() *setAsideLog { return &setAsideLog{} }

func (l *setAsideLog) record(_ context.Context, f consumer.Failure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, f.Message.ID+" "+string(f.Reason))
}

func (l *setAsideLog) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.calls)
}
