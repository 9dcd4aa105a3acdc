package kfake

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// throttleOnce responds to the next Produce request with code after a second, and throttles the client for a minute.
func (p onePartition) throttleOnce(code int16) {
	p.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		p.SleepControl(func() { time.Sleep(time.Second) })
		resp := request.ResponseKind().(*kmsg.ProduceResponse)
		resp.ThrottleMillis = int32(time.Minute.Milliseconds())
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: p.topic.Name, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}}}}
		return resp, nil, true
	})
}

func TestThrottlingConfirmsNoEvent(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		p.throttleOnce(kerr.TopicAuthorizationFailed.Code)
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { assert.NotNil(t, p.publish(time.Hour, "rejected")) })
		time.Sleep(time.Second / 2)
		require.NotNil(t, p.publish(10*time.Second, "waits for the first batch, and then for the quota"))
		require.Nil(t, p.publish(time.Hour, "stored"))
		kafkatest.Start(t, p.topic.Defaults()).Want("stored")
	})
}

func TestEventIsNotConfirmedWithoutAResult(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		p.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) { return request.ResponseKind(), nil, true })
		require.NotNil(t, p.publish(time.Minute, "omitted"))
	})
}

func TestEventIsNotConfirmedWithoutAProducerID(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		p.ControlKey(int16(kmsg.InitProducerID), func(request kmsg.Request) (kmsg.Response, error, bool) {
			p.KeepControl()
			resp := request.ResponseKind().(*kmsg.InitProducerIDResponse)
			resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
			return resp, nil, true
		})
		require.NotNil(t, p.publish(time.Minute, "unsent"))
	})
}

func TestEventIsNotConfirmedAfterItsTopicIsDeleted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		require.Nil(t, p.publish(time.Minute, "loads the leader"))
		p.topic.Delete()
		require.NotNil(t, p.publish(time.Minute, "unsent"))
	})
}

func TestEventsThatExceedOneBatchAreAllStored(t *testing.T) {
	simulate(t, func(t *testing.T) {
		p := newOnePartition(t)
		large := &consumer.Message{Topic: p.topic.Name, Body: make([]byte, 600_000)}
		require.Nil(t, p.publisher.Publish(t.Context(), []*consumer.Message{large, large}))
		require.Nil(t, p.publish(time.Minute, "last"))
		w := kafkatest.Start(t, p.topic.Defaults())
		require.Len(t, w.Next().Body, len(large.Body))
		require.Len(t, w.Next().Body, len(large.Body))
	})
}
