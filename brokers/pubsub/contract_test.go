package pubsub

import (
	"context"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	gpubsub "cloud.google.com/go/pubsub/v2"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// The client does not stop this goroutine when Receive returns.
var clientGoroutines = []string{"cloud.google.com/go/pubsub/v2.(*messageIterator).streamKeepAliveHandler"}

// Guarantee: I6.
func TestContract(t *testing.T) {
	_, official := server(t) // starts the emulator before the check for leaked goroutines
	t.Run("unordered", func(t *testing.T) {
		brokertest.Run(t, func(t *testing.T) brokertest.Harness { return newHarness(t, false) })
	})
	if !official {
		return // pstest delivers one message of a key at a time, and the suite holds several
	}
	t.Run("ordered", func(t *testing.T) {
		testmain.SkipUnlessFull(t)
		brokertest.Run(t, func(t *testing.T) brokertest.Harness {
			h := newHarness(t, true)
			if slices.Contains(redeliverSeveralOfAKey, strings.ReplaceAll(path.Base(t.Name()), "_", " ")) {
				h.Publish, h.Features.Unordered = withDistinctKeys(h.Publish), true
			}
			return h
		})
	})
}

// redeliverSeveralOfAKey lists the cases that get a key per message on an ordered subscription.
var redeliverSeveralOfAKey = []string{
	// These depend on the order of redeliveries; see TestEmulatorReordersNackedMessages.
	"unacknowledged messages come again after a restart",
	"unacknowledged messages come again after a disconnect",
	"an acknowledgement on a lost stream is an error and has no effect",
	"a gap in the acknowledgements comes again",
	// These forbid the return of acknowledged messages, which Pub/Sub repeats after an earlier one of their key.
	"streams that are lost again and again lose nothing",
	"run may end at any moment",
}

func newHarness(t *testing.T, ordered bool) brokertest.Harness {
	address, _ := server(t)
	client := newClient(t, address)
	id := newTopic(t, client, &pubsubpb.Subscription{EnableMessageOrdering: ordered})
	source, publish := newSource(t, client, id), leasetest.PublishTo(newPublisher(t, client), id)
	source.flushWithin = 20 * time.Second // the suite expects every acknowledgement to arrive
	return brokertest.Harness{
		Source: source, IgnoreGoroutines: clientGoroutines,
		// Each key takes a request, and only single requests time out.
		Publish: func(ctx context.Context, ms ...*consumer.Message) error {
			return publish(context.WithoutCancel(ctx), ms...)
		},
		Features: brokertest.Features{
			ID: true, Type: true, Headers: true, PlainHeaders: true, SingleAck: true, Lease: true, Unordered: !ordered, KeyBlocks: ordered,
		},
	}
}

type publishFunc = func(context.Context, ...*consumer.Message) error

func withDistinctKeys(publish publishFunc) publishFunc {
	return func(ctx context.Context, ms ...*consumer.Message) error {
		for _, m := range ms {
			m.Key = m.Body
		}
		return publish(ctx, ms...)
	}
}

// The service redelivers a key in order. The emulator appends nacked messages to their key in the order
// of the request, which the client takes from a map. This test uses no code of the source or publisher.
// If it fails, the emulator has changed, and redeliverSeveralOfAKey may need fewer cases.
func TestEmulatorReordersNackedMessages(t *testing.T) {
	t.Parallel()
	address, official := server(t)
	if !official {
		return
	}
	client := newClient(t, address)
	id := newTopic(t, client, &pubsubpb.Subscription{EnableMessageOrdering: true, AckDeadlineSeconds: 600})
	subscription := fullName(client, "subscriptions", id)
	publish := func(body string) {
		_, err := client.TopicAdminClient.Publish(t.Context(), &pubsubpb.PublishRequest{
			Topic: fullName(client, "topics", id), Messages: []*pubsubpb.PubsubMessage{{Data: []byte(body), OrderingKey: "key"}},
		})
		require.NoError(t, err)
	}
	pull := func() (bodies, ackIDs []string) {
		response, err := client.SubscriptionAdminClient.Pull(t.Context(), &pubsubpb.PullRequest{Subscription: subscription, MaxMessages: 10})
		require.NoError(t, err)
		for _, m := range response.ReceivedMessages {
			bodies, ackIDs = append(bodies, string(m.Message.Data)), append(ackIDs, m.AckId)
		}
		return bodies, ackIDs
	}
	publish("1")
	publish("2")
	bodies, ackIDs := pull()
	require.Equal(t, []string{"1", "2"}, bodies)
	publish("3")
	slices.Reverse(ackIDs)
	require.NoError(t, client.SubscriptionAdminClient.ModifyAckDeadline(t.Context(), &pubsubpb.ModifyAckDeadlineRequest{Subscription: subscription, AckIds: ackIDs}))
	bodies, _ = pull()
	require.Equal(t, []string{"3", "2", "1"}, bodies)
}

func TestPublisherContract(t *testing.T) {
	server(t)
	brokertest.RunPublisher(t, func(t *testing.T) brokertest.PublisherHarness {
		address, official := server(t)
		client, proxy := newClient(t, address), faultproxy.Start(t, address)
		id := newTopic(t, client, &pubsubpb.Subscription{EnableMessageOrdering: true})
		return brokertest.PublisherHarness{
			Publisher: newPublisher(t, newClient(t, proxy.Addr())), Topic: id, UnknownTopic: "unknown",
			Source: newSource(t, client, id), IgnoreGoroutines: clientGoroutines,
			NoKey:       true, // unusual keys arrive as hashes
			Features:    brokertest.Features{Type: true, Headers: true, Time: 1, Unordered: !official},
			Interrupt:   func() func() { proxy.Refuse(); proxy.Cut(); return proxy.Accept },
			MakeInvalid: func(m *consumer.Message) { m.Body = make([]byte, maxMessageBytes) },
		}
	})
}

func openSource(t *testing.T, address, subscription string) consumer.Source {
	return newSource(t, newClient(t, address), subscription)
}

func TestWorkerProcess(t *testing.T) { leasetest.Worker(t, openSource) }

// Guarantee: B5.
func TestOneEffectAfterFaults(t *testing.T) {
	t.Parallel()
	leasetest.Run(t, openSource, func(t *testing.T) leasetest.Broker {
		address, _ := server(t)
		relay := startRelay(t, address)
		client := newClient(t, address)
		dead := newTopic(t, client, &pubsubpb.Subscription{})
		// The recommended limit. After a kill, the emulator counts attempts that reach no live worker.
		id := newTopic(t, client, deadLetterTo(client, dead, 100))
		return leasetest.Broker{
			Address: relay.address, Topic: id, DeadTopic: dead, Publisher: newPublisher(t, client), Lease: ackDeadline,
			Redrive:      func(n int) { redrive(t, client, dead, id, n) },
			AfterKill:    func() { poll.Equal(t, "the open calls", 0, relay.calls.Load) },
			RequireEmpty: func() { requireEmpty(t, client, id); requireEmpty(t, client, dead) },
		}
	})
}

func redrive(t *testing.T, client *gpubsub.Client, from, to string, n int) {
	next, stop := leasetest.Receive(t, newSource(t, client, from))
	defer stop()
	for range n {
		d := next()
		require.NoError(t, leasetest.PublishTo(newPublisher(t, client), to)(t.Context(), d.Message))
		require.NoError(t, d.Stream.Ack(t.Context(), d.Message))
	}
}

func requireEmpty(t *testing.T, client *gpubsub.Client, id string) {
	request := &pubsubpb.PullRequest{Subscription: fullName(client, "subscriptions", id), MaxMessages: 10}
	//lint:ignore SA1019 The emulator would otherwise wait for a message.
	request.ReturnImmediately = true
	response, err := client.SubscriptionAdminClient.Pull(t.Context(), request)
	require.NoError(t, err)
	require.Empty(t, response.ReceivedMessages)
}
