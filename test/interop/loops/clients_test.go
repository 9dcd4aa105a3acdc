package loops

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	watermillamqp "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// interval keeps rebalances and shutdowns short.
const interval = 200 * time.Millisecond

type topic struct{ *kafkatest.Topic }

func newTopic(t testing.TB, partitions int) topic {
	return topic{kafkatest.New(t, kafkatest.Brokers(t), partitions)}
}

func (k topic) publish(ids ...string) {
	var ms []*consumer.Message
	for _, id := range ids {
		ms = append(ms, &consumer.Message{Key: []byte(id), Body: []byte(id), Headers: consumer.Headers{{Key: "message-id", Value: []byte(id)}}})
	}
	require.NoError(k.T, k.Publish(k.T.Context(), ms...))
}

func (k topic) kafkaGo(ctx context.Context, src *push.Source) error {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: k.Brokers, GroupID: k.Group, Topic: k.Name, MaxWait: time.Second, HeartbeatInterval: interval, JoinGroupBackoff: interval,
	})
	defer reader.Close()
	return kafkaGoAfter(ctx, reader, src)
}

func (k topic) franz(ctx context.Context, src *push.Source) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(k.Brokers...), kgo.ConsumerGroup(k.Group), kgo.ConsumeTopics(k.Name),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(interval), kgo.FetchMaxWait(interval))
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	return franzAfter(ctx, client, src)
}

func (k topic) sarama(ctx context.Context, src *push.Source) error {
	cfg := sarama.NewConfig()
	cfg.Consumer.Offsets.Initial, cfg.Consumer.Group.Heartbeat.Interval, cfg.Metadata.Full = sarama.OffsetOldest, interval, false
	group, err := sarama.NewConsumerGroup(k.Brokers, k.Group, cfg)
	if err != nil {
		return err
	}
	defer group.Close()
	for err == nil && ctx.Err() == nil {
		err = group.Consume(ctx, []string{k.Name}, saramaHandler{src})
	}
	return err
}

type saramaHandler struct{ src *push.Source }

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	return saramaAfter(s, c, h.src)
}

type queue struct {
	t         *testing.T
	url, name string
	conn      *amqp.Connection
	ch        *amqp.Channel
}

func newQueue(t *testing.T) queue {
	q := queue{t: t, url: servers.RequireShared(t, "AMQP_URL"), name: "ackafter-test-" + rand.Text()}
	var err error
	q.conn, err = amqp.Dial(q.url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = q.conn.Close() })
	q.ch, err = q.conn.Channel()
	require.NoError(t, err)
	_, err = q.ch.QueueDeclare(q.name, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = q.ch.QueueDelete(q.name, false, false, false) })
	return q
}

func (q queue) publish(ids ...string) {
	for _, id := range ids {
		headers := amqp.Table{watermillamqp.DefaultMessageUUIDHeaderKey: id}
		require.NoError(q.t, q.ch.Publish("", q.name, false, false, amqp.Publishing{MessageId: id, Body: []byte(id), Headers: headers}))
	}
}

func (q queue) consume(ctx context.Context, loop func(<-chan amqp.Delivery) error) error {
	conn, err := amqp.Dial(q.url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, q.name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	return loop(deliveries)
}

func (q queue) amqp(ctx context.Context, src *push.Source) error {
	return q.consume(ctx, func(deliveries <-chan amqp.Delivery) error { return amqpAfter(ctx, deliveries, src) })
}

func (q queue) watermill(ctx context.Context, src *push.Source) error {
	subscriber, err := watermillamqp.NewSubscriber(watermillamqp.NewDurableQueueConfig(q.url), watermill.NopLogger{})
	if err != nil {
		return err
	}
	defer subscriber.Close()
	return watermillAfter(ctx, message.NewDefaultRouter(watermill.NopLogger{}), subscriber, q.name, src)
}
