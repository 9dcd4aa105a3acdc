package kfake

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// requirePublishes publishes two batches and reads them back.
func requirePublishes(t *testing.T, c *kfake.Cluster) {
	topic := kafkatest.New(t, c.ListenAddrs(), 1)
	p, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: topic.Brokers})
	require.NoError(t, err)
	defer p.Close()
	for _, body := range []string{"a", "b"} {
		require.Nil(t, p.Publish(t.Context(), []*consumer.Message{{Topic: topic.Name, Body: []byte(body)}}))
	}
	kafkatest.Start(t, topic.Config()).Want("a", "b")
}

func TestProducerWithoutProducerID(t *testing.T) {
	t.Parallel()
	for _, code := range []*kerr.Error{kerr.ClusterAuthorizationFailed, kerr.UnsupportedVersion, kerr.UnknownServerError, kerr.InvalidRequest} {
		t.Run(code.Message, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, kfake.NumBrokers(1))
			c.ControlKey(int16(kmsg.InitProducerID), func(request kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				resp := request.ResponseKind().(*kmsg.InitProducerIDResponse)
				resp.ErrorCode = code.Code
				return resp, nil, true
			})
			requirePublishes(t, c)
		})
	}
}

// The broker rejects every batch with the first producer ID, and stores none of them.
func TestProducerWithRejectedProducerID(t *testing.T) {
	t.Parallel()
	for _, code := range []*kerr.Error{
		kerr.ClusterAuthorizationFailed, kerr.UnsupportedForMessageFormat, kerr.DuplicateSequenceNumber,
		kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch, kerr.ProducerFenced,
	} {
		t.Run(code.Message, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, kfake.NumBrokers(1))
			first := int64(-1)
			c.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				sent, resp := request.(*kmsg.ProduceRequest).Topics[0], request.ResponseKind().(*kmsg.ProduceResponse)
				var batch kmsg.RecordBatch
				err := batch.ReadFrom(sent.Partitions[0].Records)
				if first < 0 {
					first = batch.ProducerID
				}
				resp.Topics = []kmsg.ProduceResponseTopic{{Topic: sent.Topic, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code.Code}}}}
				return resp, err, batch.ProducerID == first
			})
			requirePublishes(t, c)
		})
	}
}

// One request refreshes all topics in use, long before the leaders would expire.
func TestProducerRefreshesTopicsTogether(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newVirtualCluster(t, 1, kfake.SeedTopics(1, "a", "b", "unused"))
		var together atomic.Bool
		c.ControlKey(int16(kmsg.Metadata), func(request kmsg.Request) (kmsg.Response, error, bool) {
			together.Store(len(request.(*kmsg.MetadataRequest).Topics) == 2)
			return nil, nil, false
		})
		p, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: c.ListenAddrs(), Dial: c.network.DialContext})
		require.NoError(t, err)
		defer p.Close()
		require.True(t, poll.Within(20*time.Second, func() bool {
			return p.Publish(t.Context(), []*consumer.Message{{Topic: "a"}, {Topic: "b"}}) == nil && together.Load()
		}))
	})
}
