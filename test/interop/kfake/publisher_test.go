package kfake

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// onePartition is a publisher and a topic with one partition.
type onePartition struct {
	*virtualCluster
	topic     *kafkatest.Topic
	publisher *kafka.Publisher
}

func newOnePartition(t *testing.T) onePartition {
	c := newVirtualCluster(t, 1)
	topic := c.newTopic(1)
	p, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: topic.Brokers, Dial: topic.Dial})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return onePartition{c, topic, p}
}

// publish sends events of one key.
func (p onePartition) publish(timeout time.Duration, bodies ...string) []error {
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	defer cancel()
	var events []*consumer.Message
	for _, body := range bodies {
		events = append(events, &consumer.Message{Topic: p.topic.Name, Key: []byte("k"), Body: []byte(body)})
	}
	return p.publisher.Publish(ctx, events)
}

// respondOnce sets the response to the next Produce request.
func (p onePartition) respondOnce(code int16) {
	p.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		resp := request.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: p.topic.Name, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}}}}
		return resp, nil, true
	})
}

// Two batches in flight would have the same sequence number, or fence each other.
func TestPublishFailsWhileAnotherBatchIsInFlight(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		inFlight := make(chan struct{})
		proceed := make(chan struct{})
		requests := 0
		p.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
			requests++
			if requests == 1 {
				close(inFlight)
				p.SleepControl(func() { <-proceed })
			}
			return nil, nil, false
		})
		var slow sync.WaitGroup
		slow.Go(func() { assert.Nil(t, p.publish(time.Minute, "slow")) })
		<-inFlight
		assert.NotNil(t, p.publish(time.Second, "unsent"))
		close(proceed)
		slow.Wait()
		require.Nil(t, p.publish(time.Minute, "last"))
		kafkatest.Start(t, p.topic.Defaults()).Want("slow", "last")
	})
}

func TestRejectedBatchCostsOneAttemptPerKey(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		p.respondOnce(kerr.TopicAuthorizationFailed.Code)
		results := p.publish(time.Minute, "first", "second")
		require.Len(t, results, 2)
		require.ErrorContains(t, results[0], "grant Write")
		require.ErrorIs(t, results[1], brokers.ErrNotSent)
	})
}

func TestSequenceNumbersCountRecords(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		require.Nil(t, p.publish(time.Minute, "a", "b", "c"))
		p.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
			var batch kmsg.RecordBatch
			assert.NoError(t, batch.ReadFrom(request.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records))
			assert.EqualValues(t, 3, batch.FirstSequence)
			return nil, nil, false
		})
		require.Nil(t, p.publish(time.Minute, "d"))
	})
}
