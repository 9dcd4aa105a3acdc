package sqs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Guarantee: I6.
func TestContract(t *testing.T) {
	address(t) // starts the emulator before the check for leaked goroutines
	for kind, suffix := range kinds {
		t.Run(kind, func(t *testing.T) {
			if !isFIFO(suffix) {
				testmain.SkipUnlessFull(t)
			}
			brokertest.Run(t, func(t *testing.T) brokertest.Harness {
				q := newQueue(t, suffix)
				return brokertest.Harness{
					Source:  q.source(Config{MaxInFlight: 20, VisibilityTimeout: time.Hour}), // only a release redelivers
					Publish: q.produce,
					Waiting: func(context.Context) (int, error) { return q.counts()[0], nil }, Bound: 20,
					Features: brokertest.Features{
						ID: true, Type: true, Headers: true, PlainHeaders: true, Redelivered: true, SingleAck: true,
						Lease: true, Unordered: !isFIFO(suffix), KeyBlocks: isFIFO(suffix), MaxBody: testmain.Size(16<<10, 700<<10),
					},
				}
			})
		})
	}
}

// produce sends full batches without deduplication, unlike a Publisher. Only single requests time
// out, because the emulator is slow after its start.
func (q *testQueue) produce(ctx context.Context, ms ...*consumer.Message) error {
	for chunk := range slices.Chunk(ms, maxBatch) {
		var batch []event
		for _, original := range chunk {
			m := *original
			m.ID, m.Topic = cmp.Or(m.ID, "id"), q.name
			e, err := encode(&m, true)
			if err != nil {
				return err
			}
			if isFIFO(q.name) {
				e.entry.MessageDeduplicationId = aws.String(rand.Text())
			}
			batch = append(batch, e)
		}
		errs, err := newPublisher(q.t, q.client).request(context.WithoutCancel(ctx), q.url, batch)
		if err := errors.Join(append(errs, err)...); err != nil {
			return err
		}
	}
	return nil
}

func TestPublisherContract(t *testing.T) {
	address(t)
	for kind, suffix := range kinds {
		t.Run(kind, func(t *testing.T) {
			brokertest.RunPublisher(t, func(t *testing.T) brokertest.PublisherHarness {
				q, proxy := newQueue(t, suffix), faultproxy.Start(t, address(t))
				return brokertest.PublisherHarness{
					Publisher: newPublisher(t, newClient(t, proxy.Addr())), Topic: q.name, UnknownTopic: "unknown" + suffix,
					Source:      q.source(Config{}),
					NoKey:       true, // unusual keys arrive as hashes
					NoOrder:     !isFIFO(suffix),
					Features:    brokertest.Features{Type: true, Headers: true, Time: 1, Unordered: !isFIFO(suffix)},
					Interrupt:   func() func() { proxy.Refuse(); proxy.Cut(); return proxy.Accept },
					MakeInvalid: func(m *consumer.Message) { m.Body = make([]byte, maxMessageBytes) },
				}
			})
		})
	}
}

// leaseAndLimit returns the visibility timeout and maxReceiveCount for a scenario of leasetest.
func leaseAndLimit(t *testing.T) (time.Duration, int) {
	if strings.Contains(t.Name(), "outage") {
		return 15 * time.Second, 1 // any expiry causes a dead letter, so an extension gets 5 s
	}
	return 4 * time.Second, 7
}

func openSource(t *testing.T, address, queue string) consumer.Source {
	q := &testQueue{t: t, client: newClient(t, address), name: queue}
	lease, _ := leaseAndLimit(t)
	return q.source(Config{VisibilityTimeout: lease})
}

func TestWorkerProcess(t *testing.T) { leasetest.Worker(t, openSource) }

// Guarantee: B5.
func TestOneEffectAfterFaults(t *testing.T) {
	t.Parallel()
	for kind, suffix := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			leasetest.Run(t, openSource, func(t *testing.T) leasetest.Broker {
				q, dead := newQueue(t, suffix), newQueue(t, suffix)
				lease, limit := leaseAndLimit(t)
				q.deadLetterTo(dead, limit)
				return leasetest.Broker{
					Address: address(t), Topic: q.name, DeadTopic: dead.name, Publisher: newPublisher(t, q.client),
					Lease: lease, Deduplicates: isFIFO(suffix),
					Redrive: func(n int) { dead.redrive(q, n) },
					RequireEmpty: func() {
						require.Zero(t, q.counts())
						require.Zero(t, dead.counts(), "dead letters")
					},
				}
			})
		})
	}
}

// redrive imitates SQS, which assigns new IDs. ElasticMQ's own redrive keeps them.
func (q *testQueue) redrive(to *testQueue, n int) {
	next, stop := leasetest.Receive(q.t, q.source(Config{}))
	defer stop()
	for range n {
		d := next()
		raw := d.Raw.(*types.Message)
		in := &awssqs.SendMessageInput{QueueUrl: &to.url, MessageBody: raw.Body, MessageAttributes: raw.MessageAttributes}
		if isFIFO(to.name) {
			in.MessageGroupId, in.MessageDeduplicationId = aws.String(string(d.Key)), raw.MessageId
		}
		_, err := q.client.SendMessage(q.t.Context(), in)
		require.NoError(q.t, err)
		require.NoError(q.t, d.Stream.Ack(q.t.Context(), d.Message))
	}
}
