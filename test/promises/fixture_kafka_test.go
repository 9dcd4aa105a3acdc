//go:build unix

package promises

import (
	"context"
	"crypto/rand"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

const partitions = 2

// kafkaTopic implements broker.
type kafkaTopic struct{ *kafkatest.Topic }

// useKafka creates the topic that the workers read or publish to.
func (f *fixture) useKafka() {
	f.t.Helper()
	topic := kafkatest.New(f.t, kafkatest.Brokers(f.t), partitions)
	cluster, err := topic.API.Metadata(f.t.Context(), &kafkago.MetadataRequest{Topics: []string{topic.Name}})
	require.NoError(f.t, err)
	if len(cluster.Brokers) > 1 {
		servers.Unavailable(f.t, "the network faults need a Kafka cluster with one broker: unset KAFKA_BROKERS")
	}
	f.broker = kafkaTopic{topic}
	f.network = faultproxy.Start(f.t, topic.Brokers[0])
	f.settings.KafkaAddress = f.network.Addr()
	f.settings.Group = topic.Group
	f.settings.Topic = topic.Name
}

func (k kafkaTopic) name() string { return k.Name }

func (k kafkaTopic) sibling() broker {
	other := *k.Topic
	other.Name = "ackafter-test-" + rand.Text()
	return kafkaTopic{&other}
}

func (k kafkaTopic) create() {
	k.T.Helper()
	k.Create(partitions)
	k.Configure("max.message.bytes", "131072") // RabbitMQ's limit for headers
	k.T.Cleanup(func() {
		_, _ = k.API.DeleteTopics(context.Background(), &kafkago.DeleteTopicsRequest{Topics: []string{k.Name}})
	})
}

func (k kafkaTopic) send(ms ...*consumer.Message) {
	k.T.Helper()
	k.sendTo(0, ms...)
}

func (k kafkaTopic) sendTo(partition int, ms ...*consumer.Message) {
	k.T.Helper()
	var records []kafkago.Message
	for _, m := range ms {
		headers := []kafkago.Header{{Key: "message-id", Value: []byte(m.ID)}, {Key: "currency", Value: []byte("EUR")}}
		for _, h := range m.Headers {
			headers = append(headers, kafkago.Header(h))
		}
		records = append(records, kafkago.Message{Headers: headers, Key: m.Key, Time: m.Time, Value: m.Body})
	}
	k.Write(partition, 0, records...)
}

// sendAndAwaitAck uses the second partition. A worker commits the offsets of all its partitions together.
func (k kafkaTopic) sendAndAwaitAck(m *consumer.Message) {
	k.T.Helper()
	before := max(k.Committed(1), 0)
	k.sendTo(1, m)
	poll.Until(k.T, "the acknowledgement of "+m.ID, func() bool { return k.Committed(1) > before })
}

func (k kafkaTopic) published() (all []event) {
	k.T.Helper()
	for partition := range partitions {
		all = append(all, k.read(partition)...)
	}
	return all
}

func (k kafkaTopic) read(partition int) (all []event) {
	k.T.Helper()
	conn, err := kafkago.DialLeader(k.T.Context(), "tcp", k.Brokers[0], k.Name, partition)
	require.NoError(k.T, err)
	defer conn.Close()
	require.NoError(k.T, conn.SetDeadline(time.Now().Add(poll.Timeout)))
	end, err := conn.ReadLastOffset()
	require.NoError(k.T, err)
	for range end {
		record, err := conn.ReadMessage(1 << 20)
		require.NoError(k.T, err)
		e := event{key: string(record.Key), body: string(record.Value), partition: partition}
		for _, h := range record.Headers {
			if h.Key == "id" || h.Key == "message-id" {
				e.id = string(h.Value)
			}
		}
		all = append(all, e)
	}
	return all
}

func (k kafkaTopic) endSessions() {
	k.T.Helper()
	require.NoError(k.T, k.Evict(k.T.Context()))
}
