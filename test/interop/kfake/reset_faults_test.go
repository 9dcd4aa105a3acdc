package kfake

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

// faultTime is long enough for the source to believe that an offset is out of range.
const faultTime = 20 * time.Second

// fetchFault changes the empty response for the first partition of a fetch. It returns false to let the broker respond.
type fetchFault func(kmsg.FetchRequestTopicPartition, *kmsg.FetchResponseTopicPartition) bool

// injectIntoFetches applies fault for faultTime.
func (c *virtualCluster) injectIntoFetches(fault fetchFault) {
	end := time.Now().Add(faultTime)
	c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetch := request.(*kmsg.FetchRequest)
		resp := sentTo(-1, fetch).(*kmsg.FetchResponse)
		return resp, nil, time.Now().Before(end) && fault(fetch.Topics[0].Partitions[0], &resp.Topics[0].Partitions[0])
	})
}

func outOfRangeAt(offset int64) fetchFault {
	return func(asked kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) bool {
		p.ErrorCode = kerr.OffsetOutOfRange.Code
		return asked.FetchOffset == offset
	}
}

func divergesAt(offset int64) fetchFault {
	return func(asked kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) bool {
		p.DivergingEpoch.EndOffset = offset
		return asked.LastFetchedEpoch >= 0
	}
}

// listFault is a way in which a ListOffsets request fails.
type listFault struct {
	partitions []kmsg.ListOffsetsResponseTopicPartition
	err        error // closes the connection
}

var listFaults = map[string]listFault{
	"error code":        {partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: kerr.OffsetNotAvailable.Code}}},
	"omitted partition": {},
	"closed connection": {err: assert.AnError},
}

// hideBound makes the requests for kafkago.FirstOffset or LastOffset fail for faultTime.
func (c *virtualCluster) hideBound(which int64, fault listFault) {
	end := time.Now().Add(faultTime)
	c.ControlKey(int16(kmsg.ListOffsets), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := request.(*kmsg.ListOffsetsRequest).Topics[0]
		resp := request.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: asked.Topic, Partitions: fault.partitions}}
		return resp, fault.err, time.Now().Before(end) && asked.Partitions[0].Timestamp == which
	})
}

// lateReader is a source whose streams are not read for faultTime, as during a pause.
type lateReader struct{ source }

func (r lateReader) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return r.source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
		time.Sleep(faultTime)
		return serve(ctx, s)
	})
}

// The source has the only copy of a message that it fetched before retention deleted it.
func TestResetWaitsForAFetchedMessageThatWasNotRead(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for name, hidesStart := range map[string]bool{"known log start": false, "unknown log start": true} {
			t.Run(name, func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					c := newVirtualCluster(t, 1)
					topic := c.newTopic(1)
					topic.Send(0, "fetched")
					topic.Commit(0, 0)
					c.injectIntoFetches(outOfRangeAt(1))
					fetched := make(chan struct{})
					c.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
						c.DropControl()
						close(fetched)
						return nil, nil, false
					})
					config := topic.Defaults()
					config.OutOfRange = kafka.OutOfRangeFirst
					w := kafkatest.StartSource(t, lateReader{with.source(t, config)})
					<-fetched
					if hidesStart {
						c.hideBound(kafkago.FirstOffset, listFaults["error code"])
					}
					topic.Send(0, "deleted", "kept")
					topic.DeleteBefore(0, 2)
					require.Equal(t, "fetched", string(w.Next().Body))
					require.Zero(t, topic.Committed(0))
				})
			})
		}
	})
}

// The history of the topic may have been applied by a program without the inbox.
func TestStartLastWaitsForTheEndOffset(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for name, fault := range listFaults {
			t.Run(name, func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					c := newVirtualCluster(t, 1)
					topic := c.newTopic(1)
					topic.Send(0, "history")
					c.hideBound(kafkago.LastOffset, fault)
					config := topic.Defaults()
					config.Start = kafka.StartLast
					w := with.start(t, config)
					time.Sleep(3 * faultTime)
					topic.Send(0, "new")
					w.Want("new")
				})
			})
		}
	})
}

// With OutOfRangeLast, an end offset of zero would repeat the whole log.
func TestResetWaitsForTheEndOffset(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for name, fault := range map[string]fetchFault{"out of range": outOfRangeAt(2), "divergence": divergesAt(1)} {
			t.Run(name, func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					c := newVirtualCluster(t, 1)
					topic := c.newTopic(1)
					topic.Send(0, "a", "b")
					config := topic.Defaults()
					config.OutOfRange = kafka.OutOfRangeLast
					w := with.start(t, config)
					w.Want("a", "b")
					c.hideBound(kafkago.LastOffset, listFaults["error code"])
					c.injectIntoFetches(fault)
					time.Sleep(3 * faultTime)
					topic.Send(0, "c")
					w.Want("c")
				})
			})
		}
	})
}

// The default policy ends Run at a reset, so it reveals each needless one. Another policy would skip or repeat messages.
func TestOffsetThatTheLogContainsIsNotReset(t *testing.T) {
	eachClient(t, func(t *testing.T, with client) {
		for name, c := range map[string]struct {
			epoch int32 // of the commit
			fault fetchFault
		}{
			"rejected without an epoch": {-1, outOfRangeAt(1)},
			"divergence after it":       {0, divergesAt(1)},
		} {
			t.Run(name, func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					cluster := newVirtualCluster(t, 1)
					topic := cluster.newTopic(1)
					topic.Send(0, "a")
					first := with.start(t, topic.Defaults())
					first.Want("a")
					first.Stop()
					offset, metadata := topic.CommittedAs(0)
					topic.CommitIn(0, offset, c.epoch, metadata)
					cluster.injectIntoFetches(c.fault)
					w := with.start(t, topic.Defaults())
					time.Sleep(faultTime)
					topic.Send(0, "b")
					w.Want("b")
				})
			})
		}
	})
}

func TestSecondStaleLeaderDoesNotResetOffset(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 1)
		topic := c.newTopic(1)
		topic.Send(0, "a")
		w := with.start(t, topic.Defaults())
		w.Want("a")
		for _, body := range []string{"b", "c"} {
			var rejected atomic.Bool
			c.injectIntoFetches(func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) bool {
				p.ErrorCode = kerr.OffsetOutOfRange.Code
				return !rejected.Swap(true)
			})
			time.Sleep(faultTime)
			require.True(t, rejected.Load())
			topic.Send(0, body)
			w.Want(body)
		}
	})
}

// A follower can lag behind its leader, whose log is intact.
func TestDivergingReplicaDoesNotResetOffset(t *testing.T) {
	with := onlyBuiltIn(t, ownProtocol)
	simulate(t, func(t *testing.T) {
		const leader, replica = 0, 1
		c := newVirtualCluster(t, 2)
		topic := c.newTopic(1)
		require.NoError(t, c.MoveTopicPartition(topic.Name, 0, leader))
		topic.Send(0, "a", "b")
		topic.Commit(0, 1)
		var redirected, diverged atomic.Bool
		c.injectIntoFetches(func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) bool {
			if c.CurrentNode() == leader {
				p.PreferredReadReplica = replica
				return !redirected.Swap(true)
			}
			p.DivergingEpoch.EndOffset = 0
			diverged.Store(true)
			return true
		})
		config := topic.Defaults()
		config.Rack = "here"
		with.start(t, config).Want("b")
		require.True(t, diverged.Load())
	})
}

// The messages of such a log were written after the loss, so none has been read.
func TestResetBeginsAtTheStartOfAShorterLog(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		topic := newVirtualCluster(t, 1).newTopic(1)
		topic.Send(0, "a")
		topic.CommitIn(0, 5, -1, "")
		config := topic.Defaults()
		config.OutOfRange = kafka.OutOfRangeFirst
		with.start(t, config).Want("a")
	})
}

// Once a message has run, its checkpoint no longer shows that the topic was replaced. After a crash, only the
// committed offset then keeps StartLast from skipping the other messages.
func TestNothingIsDeliveredBeforeTheStartIsCommitted(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 1)
		topic := c.newTopic(1)
		topic.Send(0, "a")
		end := time.Now().Add(faultTime)
		c.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return nil, assert.AnError, time.Now().Before(end)
		})
		with.start(t, topic.Defaults()).Next()
		require.Zero(t, topic.Committed(0))
	})
}
