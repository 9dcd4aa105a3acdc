package kafka_test

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// relabeledConn replaces an ID in the broker's responses once switched is set.
type relabeledConn struct {
	net.Conn
	id       []byte
	switched *atomic.Bool
}

func (c relabeledConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if at := bytes.Index(b[:n], c.id); at >= 0 && c.switched.Load() {
		copy(b[at:], "mirror")
	}
	return n, err
}

// Each cluster counts its producer IDs from zero, so a mirror can have given the publisher's ID to
// another producer. One broker stands for both clusters.
func TestProducerIDIsNotUsedInAnotherCluster(t *testing.T) {
	t.Parallel()
	testProducerIDAfterChange(t, func(topic wire.Topic) []byte { return []byte(topic.Cluster) })
}

// A rebuilt cluster can keep its ID, but its topics get new ones.
func TestProducerIDIsNotUsedInARebuiltCluster(t *testing.T) {
	t.Parallel()
	testProducerIDAfterChange(t, func(topic wire.Topic) []byte { return topic.ID[:] })
}

func testProducerIDAfterChange(t *testing.T, changedID func(wire.Topic) []byte) {
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	other := wire.NewClient(topic.Brokers, wire.Dialer{ClientID: "other", Timeout: time.Minute}, time.Minute)
	defer other.Close()
	described, err := other.Topics(t.Context(), []string{topic.Name})
	require.NoError(t, err)

	var intercepted, switched atomic.Bool
	var request []byte
	p, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: topic.Brokers,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			conn = relabeledConn{conn, changedID(described[0]), &switched}
			return interceptor{conn, &intercepted, func(b []byte) { request = b }}, err
		}})
	require.NoError(t, err)
	defer p.Close()
	publish := func(to, body string) []error {
		return p.Publish(t.Context(), []*consumer.Message{{ID: body, Topic: to, Body: []byte(body)}})
	}
	poll.Until(t, "the first event is published", func() bool { return publish(topic.Name, "first") == nil })
	require.Nil(t, publish(topic.Name, "intercept"))

	batch, err := wire.EncodeBatch([]wire.Record{{Time: time.Now(), Value: []byte("foreign")}}, sequenceAfter(t, request, topic.Name), 0)
	require.NoError(t, err)
	leader, err := other.Leader(t.Context(), topic.Name, 0, wire.Fresh)
	require.NoError(t, err)
	to := wire.TopicPartition{Topic: topic.Name}
	results, err := other.Produce(t.Context(), leader, map[wire.TopicPartition][]byte{to: batch}, time.Minute)
	require.NoError(t, err)
	require.NoError(t, results[to])

	switched.Store(true)
	require.NoError(t, kafka.LoadMetadata(t.Context(), p, topic.Name))
	require.Nil(t, publish(topic.Name, "switched"))
	require.Nil(t, publish(topic.Name, "last"))
	kafkatest.Start(t, topic.Config()).Want("first", "intercept", "foreign", "switched")
}

// sequenceAfter returns the sequence that follows the only batch of a Produce request.
func sequenceAfter(t *testing.T, request []byte, topic string) wire.Sequence {
	const beforeBatch = 12 // the number of partitions, the partition, and the size of its batch
	_, partitions, _ := bytes.Cut(request, []byte(topic))
	var batch kmsg.RecordBatch
	require.NoError(t, batch.ReadFrom(partitions[beforeBatch:]))
	return wire.Sequence{Producer: batch.ProducerID, Epoch: batch.ProducerEpoch, Next: batch.FirstSequence + batch.NumRecords}
}
