package nats_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The next three functions hold the README's recipe for partitions.

func createPartitionedStream(ctx context.Context, js jetstream.JetStream) error {
	_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name:     "ORDERS",
		Subjects: []string{"orders.*.*"}, // orders.<type>.<key>
		SubjectTransform: &jetstream.SubjectTransformConfig{
			Source:      "orders.*.*",
			Destination: "orders.{{partition(3,2)}}.{{wildcard(1)}}.{{wildcard(2)}}", // three partitions, by the second *
		},
	})
	return err
}

func newPartitionPublisher(url string) (*nats.Publisher, error) {
	publisher, err := nats.NewPublisher(nats.PublisherConfig{
		URL:     url,
		Subject: func(m *consumer.Message) string { return m.Topic + "." + m.Type + "." + string(m.Key) },
	})
	return publisher, err
}

func consumePartition(app *ackafter.App, url, partition string, handler consumer.Handler[pgx.Tx]) error {
	source, err := nats.New(nats.Config{
		URL:      url,
		Stream:   "ORDERS",
		Consumer: "shipping-" + partition, // "0", "1" or "2"
		Declare: &jetstream.ConsumerConfig{
			FilterSubject:  "orders." + partition + ".>",
			AckWait:        10 * time.Second,
			PriorityPolicy: jetstream.PriorityPolicyPinned,
			PriorityGroups: []string{"workers"},
			PinnedTTL:      10 * time.Second,
		},
	})
	if err != nil {
		return err
	}
	app.Consume(ackafter.Consumer{Name: "shipping", Source: source, Handler: handler, Workers: 4})
	return nil
}

// Guarantee: B8.
func TestPartitionsKeepTheOrderOfAKeyAcrossReplicas(t *testing.T) {
	t.Parallel()
	const each = 300
	db := newLedger(t)
	b := connect(t, startServer(t, server.Options{}).ClientURL())
	require.NoError(t, createPartitionedStream(t.Context(), b.js))
	startReplica := func(partition string) (stop func()) {
		app := openApp(t, pgtest.URL(t), db.Schema)
		publisher, err := newPartitionPublisher(b.url)
		require.NoError(t, err)
		app.Publish(publisher)
		require.NoError(t, consumePartition(app, b.url, partition, recordIn(db.Schema)))
		return background(t, app.Run)
	}
	stopFirst := startReplica("0")
	startReplica("1")
	startReplica("2")
	writeEvents(t, db, typedEvents("orders", 0, each)...)
	poll.Equal(t, "effects", each, func() int { return db.Processed(t) })

	// A deployment replaces one replica under load.
	startReplica("0")
	writeEvents(t, db, typedEvents("orders", each, each)...)
	poll.Until(t, "progress", func() bool { return db.Processed(t) > each })
	stopFirst()
	poll.Equal(t, "effects", 2*each, func() int { return db.Processed(t) })
	assertOnceAndInOrder(t, db, 2*each)
	for partition := range 3 {
		c, err := b.js.Consumer(t.Context(), "ORDERS", fmt.Sprint("shipping-", partition))
		require.NoError(t, err)
		assert.NotZero(t, c.CachedInfo().Delivered.Consumer, "deliveries of partition %d", partition)
	}
}
