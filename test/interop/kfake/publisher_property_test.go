package kfake

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const (
	trialPartitions = 6
	trialMaxBatch   = 20_000 // the topic's max.message.bytes
	trialLatency    = 10 * time.Millisecond
	trialCallers    = 12 // of the publisher, and as many of the DeadLetter
	trialCalls      = 15 // of each caller
	trialKeys       = 4  // of each caller
)

func TestPublishingUnderRandomFaults(t *testing.T) {
	for seed := range testmain.Size[uint64](5, 50) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newVirtualCluster(t, 3)
				require.NoError(t, c.CreateTopic("t", trialPartitions, map[string]string{"max.message.bytes": fmt.Sprint(trialMaxBatch)}))
				runTrial(c.seeded("t"), seed, c.ShufflePartitionLeaders)
			})
		})
	}
}

// The leaders of the shared broker cannot move. TestClusterPublishing moves real ones.
func TestPublishingUnderRandomFaultsOnKafka(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), trialPartitions)
	topic.Dial = new(net.Dialer).DialContext
	topic.Configure("max.message.bytes", fmt.Sprint(trialMaxBatch))
	runTrial(topic, 0, func() {})
}

// sentRecord is one attempt to publish an event. Its body begins with these fields.
type sentRecord struct {
	key    string
	number int // of the event within its key
	call   int // of its caller
}

// trial publishes events and dead letters concurrently, under faults that its seed chooses.
type trial struct {
	t     *testing.T
	topic *kafkatest.Topic

	mu        sync.Mutex
	faults    *rand.Rand
	confirmed []sentRecord
}

// runTrial checks that every confirmed record is stored, that each key is in order, and that no healthy event is charged.
func runTrial(topic *kafkatest.Topic, seed uint64, moveLeaders func()) {
	t := topic.T.(*testing.T)
	tr := &trial{t: t, topic: topic, faults: rand.New(rand.NewPCG(seed, 0))}
	const codecs = 5
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: topic.Brokers, Dial: tr.newRelay().dial, Compression: kafkago.Compression(seed % codecs)})
	require.NoError(t, err)
	dead, err := kafka.NewDeadLetter(kafka.DeadLetterConfig{Brokers: topic.Brokers, Dial: tr.newRelay().dial, Topic: topic.Name})
	require.NoError(t, err)

	var callers, mover sync.WaitGroup
	for i := range uint64(trialCallers) {
		callers.Go(func() { tr.publishEvents(publisher, fmt.Sprint("events", i), rand.New(rand.NewPCG(seed, 1+2*i))) })
		callers.Go(func() { tr.publishDeadLetters(dead, fmt.Sprint("dead", i), rand.New(rand.NewPCG(seed, 2+2*i))) })
	}
	done := make(chan struct{})
	mover.Go(func() {
		for {
			select {
			case <-time.After(100 * trialLatency):
				moveLeaders()
			case <-done:
				return
			}
		}
	})
	callers.Wait()
	close(done)
	mover.Wait()
	require.NoError(t, errors.Join(publisher.Close(), dead.Close()))
	tr.audit()
}

// newRelay loses responses, but never two in a row for a partition, because that rightly blames its batch.
func (tr *trial) newRelay() *relay {
	r := &relay{t: tr.t, brokers: tr.topic.Dial, latency: trialLatency}
	lostLast := map[int32]bool{}
	r.setFault(func(_ *kmsg.ProduceRequest, resp *kmsg.ProduceResponse) (held time.Duration, lost bool) {
		if len(resp.Topics) == 0 {
			return 0, false
		}
		tr.mu.Lock()
		defer tr.mu.Unlock()
		results := resp.Topics[0].Partitions
		switch one := &results[tr.faults.IntN(len(results))]; tr.faults.IntN(40) {
		case 0, 1, 2:
			lost = true
		case 3, 4:
			if one.ErrorCode == 0 {
				one.ErrorCode = []int16{kerr.RequestTimedOut.Code, kerr.NotEnoughReplicasAfterAppend.Code}[tr.faults.IntN(2)]
			}
		case 5:
			resp.ThrottleMillis = tr.faults.Int32N(50)
		case 6:
			held = 5 * trialLatency
		}
		for _, p := range results {
			lost = lost && !lostLast[p.Partition]
		}
		for _, p := range results {
			lostLast[p.Partition] = lost
		}
		return held, lost
	})
	return r
}

// callContext cancels one call in five, at any stage.
func (tr *trial) callContext(random *rand.Rand) (context.Context, context.CancelFunc) {
	if random.IntN(5) == 0 {
		return context.WithTimeout(tr.t.Context(), time.Duration(random.Int64N(int64(8*trialLatency))))
	}
	return context.WithTimeout(tr.t.Context(), time.Minute)
}

// body returns the body of r, with size bytes of padding that no codec can compress.
func (r sentRecord) body(size int, random *rand.Rand) []byte {
	body := fmt.Appendf(nil, "%s %d %d ", r.key, r.number, r.call)
	for range size {
		body = append(body, byte(random.Uint32()))
	}
	return body
}

func (tr *trial) confirm(r sentRecord) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.confirmed = append(tr.confirmed, r)
}

// publishEvents acts as a dispatcher: each call continues each key at its first event that is not confirmed.
func (tr *trial) publishEvents(p *kafka.Publisher, name string, random *rand.Rand) {
	next := map[string]int{}
	for call := range trialCalls {
		var sent []sentRecord
		var ms []*consumer.Message
		inCall := map[string]int{}
		for range 1 + random.IntN(8) {
			key := fmt.Sprint(name, "-", random.IntN(trialKeys))
			r := sentRecord{key: key, number: next[key] + inCall[key], call: call}
			size := []int{0, 10, 10, 100, 100, 100, 1000, trialMaxBatch / 3}[random.IntN(8)]
			if random.IntN(40) == 0 {
				size = 2 * trialMaxBatch
			} else {
				inCall[key]++
			}
			sent = append(sent, r)
			ms = append(ms, &consumer.Message{ID: "id", Topic: tr.topic.Name, Key: []byte(key), Body: r.body(size, random)})
		}
		ctx, cancel := tr.callContext(random)
		results := p.Publish(ctx, ms)
		cancel()
		for i, r := range sent {
			oversized := len(ms[i].Body) > trialMaxBatch
			clear(ms[i].Body)
			switch {
			case results == nil || results[i] == nil:
				assert.Equal(tr.t, next[r.key], r.number, "%v is confirmed behind a failed event", r)
				next[r.key] = r.number + 1
				tr.confirm(r)
			case !oversized:
				assert.False(tr.t, costsAnAttempt(results[i]), "%v is charged: %v", r, results[i])
			}
		}
	}
}

func costsAnAttempt(err error) bool {
	free := errors.Is(err, consumer.ErrOutage) || errors.Is(err, brokers.ErrBackPressure) || errors.Is(err, brokers.ErrNotSent)
	return !free
}

// publishDeadLetters writes records of which some fit the topic only when compressed, and some not at all.
func (tr *trial) publishDeadLetters(dead *kafka.DeadLetter, key string, random *rand.Rand) {
	number := 0
	for call := range trialCalls {
		r := sentRecord{key: key, number: number, call: call}
		m := &consumer.Message{Key: []byte(key), Body: r.body(10, random)}
		switch random.IntN(10) {
		case 0:
			m.Body = r.body(2*trialMaxBatch, random)
		case 1, 2, 3, 4:
			m.Body = append(m.Body, make([]byte, 2*trialMaxBatch)...)
		}
		ctx, cancel := tr.callContext(random)
		err := dead.Publish(ctx, consumer.Failure{Message: m})
		cancel()
		clear(m.Body)
		if err == nil {
			number++
			tr.confirm(r)
		} else if len(m.Body) < trialMaxBatch {
			assert.NotErrorIs(tr.t, err, consumer.ErrRefused)
		}
	}
}

func (tr *trial) audit() {
	stored := map[sentRecord]bool{}
	latest := map[string]sentRecord{}
	unseen := map[string]int{} // by key: the first number that is not stored
	for _, r := range tr.readLog() {
		assert.False(tr.t, stored[r], "one call has stored %v twice", r)
		assert.LessOrEqual(tr.t, r.number, unseen[r.key], "%v has overtaken an event", r)
		assert.GreaterOrEqual(tr.t, r.call, latest[r.key].call, "%v has arrived after a later call", r)
		stored[r] = true
		latest[r.key] = r
		unseen[r.key] = max(unseen[r.key], r.number+1)
	}
	for _, r := range tr.confirmed {
		assert.True(tr.t, stored[r], "%v is confirmed, but not stored", r)
	}
	assert.Greater(tr.t, len(tr.confirmed), trialCallers*trialCalls, "the faults have left too little to check")
	tr.t.Logf("%d records are confirmed, and %d stored", len(tr.confirmed), len(stored))
}

// readLog appends an empty record to each partition, and returns those before it. Each partition is in order.
func (tr *trial) readLog() (log []sentRecord) {
	ctx, cancel := context.WithTimeout(tr.t.Context(), 2*time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(tr.topic.Brokers...), kgo.Dialer(tr.topic.Dial), kgo.DisableClientMetrics(),
		kgo.ConsumeTopics(tr.topic.Name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(tr.t, err)
	defer client.Close()
	for p := range int32(trialPartitions) {
		require.NoError(tr.t, client.ProduceSync(ctx, &kgo.Record{Topic: tr.topic.Name, Partition: p}).FirstErr())
	}
	for unfinished := trialPartitions; unfinished > 0; {
		fetched := client.PollFetches(ctx)
		require.NoError(tr.t, fetched.Err())
		for record := range fetched.RecordsAll() {
			if record.Key == nil {
				unfinished--
				continue
			}
			var r sentRecord
			_, err := fmt.Sscanf(string(record.Value), "%s %d %d", &r.key, &r.number, &r.call)
			require.NoError(tr.t, err)
			require.Equal(tr.t, r.key, string(record.Key))
			log = append(log, r)
		}
	}
	return log
}
