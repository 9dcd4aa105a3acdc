package nats_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

// Two replicas of an app publish and consume, while the leaders of a three-node cluster restart.
func TestClusterLosesLeaders(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	const rounds, each = 4, 1000
	db := newLedger(t)
	addresses := []string{porttest.Address(t), porttest.Address(t), porttest.Address(t)}
	starters := map[string]func() *server.Server{}
	nodes := map[string]*server.Server{}
	var urls []string
	for i, address := range addresses {
		name := fmt.Sprint("node-", i)
		client := netip.MustParseAddrPort(porttest.Address(t))
		dir := storeDir(t)
		starters[name] = func() *server.Server {
			return startServer(t, server.Options{
				ServerName: name,
				Port:       int(client.Port()),
				StoreDir:   dir,
				Cluster:    server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: int(netip.MustParseAddrPort(address).Port())},
				Routes:     server.RoutesFromStr("nats://" + strings.Join(addresses, ",nats://")),
			})
		}
		nodes[name] = starters[name]()
		urls = append(urls, client.String())
	}
	b := connect(t, strings.Join(urls, ","))
	poll.Until(t, "a stream", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := b.js.CreateStream(ctx, jetstream.StreamConfig{Name: streamName, Subjects: []string{subject}, Replicas: 3})
		return err == nil
	})
	// These are the README's settings. A cluster replicates each lease extension, so on a busy machine, shorter
	// leases expire while the worker holds them, and their redeliveries stall a takeover.
	settings := pinned(10*time.Second, 10*time.Second)
	b.setConsumer(settings)
	for range 2 {
		app := openApp(t, pgtest.URL(t), db.Schema)
		app.Publish(newPublisher(t, b.url))
		app.Consume(ackafter.Consumer{Name: "billing", Source: b.source(nats.Config{Declare: &settings}), Handler: recordIn(db.Schema), Workers: 4})
		background(t, app.Run)
	}

	for round := range rounds {
		var events []outbox.Event
		for i := round * each; i < (round+1)*each; i++ {
			events = append(events, outbox.Event{Topic: subject, Key: fmt.Sprint(i % keys), Body: fmt.Append(nil, i)})
		}
		writeEvents(t, db, events...)
		poll.Until(t, "progress", func() bool { return db.Processed(t) > round*each })
		for name, node := range nodes {
			leads := node.JetStreamIsConsumerLeader(server.DEFAULT_GLOBAL_ACCOUNT, streamName, consumerName)
			if round%2 == 1 {
				leads = node.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, streamName)
			}
			if leads {
				node.Shutdown()
				node.WaitForShutdown()
				nodes[name] = starters[name]()
				break
			}
		}
		poll.Until(t, "recovery", func() bool { return db.Processed(t) == (round+1)*each })
	}
	requireEffects(t, b, db, rounds*each)
	require.Zero(t, db.Int(t, `select count(*) from %s.failed_messages`), "set aside")
}
