package brokertest

import (
	"context"
	"testing"

	"github.com/ackafter/ackafter/consumer"
)

// EntityHeader is the header in which [RunReplicas] names the entity of each message that needs an order.
const EntityHeader = "entity"

// ReplicaHarness is an empty subscription and an empty inbox for one case of [RunReplicas].
type ReplicaHarness[Tx any] struct {
	// NewSource returns the source of one more replica. If keyed is set, the source must deliver the Key that Publish has
	// sent. Otherwise it must have the adapter's default settings for keys.
	NewSource func(keyed bool) consumer.Source
	// Inbox is shared by the replicas. Use a real one, because replicas learn of each other through its heartbeats.
	Inbox consumer.Inbox[Tx]
	// Publish publishes messages in order, with their Key, Headers and Body, and waits for the broker's confirmation. On a
	// broker with partitions, it must choose one by [EntityHeader], and spread the messages that lack that header.
	Publish func(ctx context.Context, ms ...*consumer.Message) error
	// Features declares what the adapter cannot do on this subscription.
	Features ReplicaFeatures
}

// ReplicaFeatures declares how replicas read a subscription. The zero value means that they share all messages, and that
// every key keeps its order. The suite tests each declaration.
type ReplicaFeatures struct {
	// SourceKeys describes the keys that the source sets, HeaderKeys those from the header ackafter-key, and
	// FunctionKeys those from consumer.Config.Key.
	SourceKeys, HeaderKeys, FunctionKeys KeyOrder
	// UnorderedOnly means that a runner must be Unordered even without keys. It implies KeysRefused for all keys.
	UnorderedOnly bool
	// OneReceiver means that a second replica stands by even without keys.
	OneReceiver bool
	// Turns describes the replicas if messages have keys.
	Turns Turns
	// ReordersReturns means that a test server loses the order of the messages that a stopping replica returns, unlike the real
	// broker. The suite then stops replicas only when they hold none.
	ReordersReturns bool
	// DeliveryLimit is the number of deliveries after which the subscription drops a message, or zero if it has no such
	// limit. It must be at least six. Also let the subscription expire without a consumer, if it can.
	DeliveryLimit int
}

// KeyOrder is what becomes of the keys of one origin under a runner that keeps order.
type KeyOrder int

const (
	// KeysOrdered means that their messages run in order.
	KeysOrdered KeyOrder = iota
	// KeysRefused means that none of their messages runs or is lost. The runner fails or is unhealthy, and names Unordered
	// as a remedy.
	KeysRefused
	// KeysUnused means that the source gives every message a key, so that the runner looks for no other.
	KeysUnused
)

// Turns says whether one replica receives all messages that have keys.
type Turns int

const (
	// NoTurns means that the broker divides the keys among the replicas, or that they are refused.
	NoTurns Turns = iota
	// HandsOver means that one replica receives, and lets another try if it cannot work.
	HandsOver
	// KeepsTurn means that one replica receives. If it cannot work, it reports that, and keeps the messages until it stops.
	KeepsTurn
)

// RunReplicas tests the order of keys, the sharing of messages and their safety, with runners that come and go on one
// subscription. factory is called once for each case, and may use t.Cleanup. The cases run in parallel. Those with
// [HandsOver] take half a minute.
func RunReplicas[Tx any](t *testing.T, factory func(t *testing.T) ReplicaHarness[Tx]) {
	t.Helper()
	for _, c := range []struct {
		name string
		test func(*service[Tx])
	}{
		{"keys of the source keep their order or are refused", func(s *service[Tx]) { s.testOrder(fromSource, s.Features.SourceKeys) }},
		{"keys of the header keep their order or are refused", func(s *service[Tx]) { s.testOrder(fromHeader, s.Features.HeaderKeys) }},
		{"keys of a function keep their order or are refused", func(s *service[Tx]) { s.testOrder(fromFunction, s.Features.FunctionKeys) }},
		{"replicas share messages without keys", (*service[Tx]).testSharing},
		{"a receiver that cannot work stops no other", (*service[Tx]).testSickReceiver},
		{"an outage of all replicas loses nothing", (*service[Tx]).testTotalOutage},
		{"restarts lose nothing to the delivery limit", (*service[Tx]).testRestarts},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			h := factory(t)
			if h.NewSource == nil || h.Inbox == nil || h.Publish == nil {
				t.Fatal("brokertest.ReplicaHarness needs NewSource, Inbox and Publish")
			}
			c.test(&service[Tx]{ReplicaHarness: h, t: t, effects: map[int]effect{}})
		})
	}
}
