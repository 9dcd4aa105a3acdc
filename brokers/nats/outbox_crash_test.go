//go:build unix

package nats_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Guarantee: E1, E3, B8.
func TestKeysKeepTheirOrderAcrossSubjectsThroughCrashes(t *testing.T) {
	t.Parallel()
	const perKill, dieAfter = 200, 100
	events := testmain.Size(1400, 5000)
	kills := testmain.Size(4, 20)
	db := newLedger(t)
	dir := storeDir(t)
	address := netip.MustParseAddrPort(porttest.Address(t))
	natsServer := startServerProcess(t, address.Port(), dir)
	b := connect(t, address.String())
	b.setStream(jetstream.StreamConfig{})
	// The worker extends hundreds of messages in each AckWait. A busy server must still see its pulls before the pin expires.
	b.setConsumer(pinned(3*time.Second, 5*time.Second))

	// The service dies alternately before it has deleted confirmed events, and before it has acknowledged committed ones.
	for round := range kills {
		writeEvents(t, db, typedEvents("payments", round*perKill, perKill)...)
		service := startChild(t, "TestServiceProcess", b.url, db.Schema, round%2*dieAfter, (1-round%2)*dieAfter)
		require.EqualError(t, service.Wait(), "signal: killed")
	}

	// The server dies while the service publishes and consumes.
	service := startChild(t, "TestServiceProcess", b.url, db.Schema, 0, 0)
	service.Await("the earlier events", func() bool { return db.Processed(t) >= kills*perKill-dieAfter })
	stored := b.stored()
	written := kills * perKill
	writeEvents(t, db, typedEvents("payments", written, events-written)...)
	service.Await("a new message", func() bool { return b.stored() > stored })
	natsServer.Kill()
	<-natsServer.Exited()
	t.Log("killed the server after", db.Processed(t), "effects, with", db.Int(t, `select count(*) from %s.outbox`), "events in the outbox")
	startServerProcess(t, address.Port(), dir)

	poll.Until(t, "a connection", func() bool { return b.js.Conn().FlushTimeout(time.Second) == nil })
	service.Await("an empty outbox", func() bool { return db.Int(t, `select count(*) from %s.outbox`) == 0 })
	poll.Until(t, "the last delivery", func() bool { return b.info().Delivered.Stream >= uint64(b.stored()) })
	requireEffects(t, b, db, events)
	assert.Zero(t, db.Int(t, `select count(*) from %s.failed_messages`), "set aside")
	stream, err := b.js.Stream(t.Context(), streamName)
	require.NoError(t, err)
	assert.EqualValues(t, 3, stream.CachedInfo().State.NumSubjects)
}

// TestServiceProcess is a child process. It publishes and consumes until it sends itself SIGKILL.
func TestServiceProcess(t *testing.T) {
	var url, schema string
	source := &dyingSource{}
	publisher := &dyingPublisher{}
	if _, err := fmt.Sscan(os.Getenv(childVariable), &url, &schema, &source.limit, &publisher.limit); err != nil {
		return
	}
	source.Source = nats.Consumer(url, streamName, consumerName)
	publisher.Publisher = newRoutingPublisher(t, url, func(m *consumer.Message) string { return m.Topic + "." + m.Type })
	app := openApp(t, pgtest.URL(t), schema)
	app.Publish(publisher)
	app.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: recordIn(schema), Workers: 4})
	require.NoError(t, app.Run(t.Context()))
}

// dyingPublisher kills its process after it has sent limit events, unless that is zero.
type dyingPublisher struct {
	*nats.Publisher
	limit int64
	sent  atomic.Int64
}

func (p *dyingPublisher) Publish(ctx context.Context, ms []*consumer.Message) []error {
	results := p.Publisher.Publish(ctx, ms)
	if p.limit > 0 && p.sent.Add(int64(len(ms))) >= p.limit {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
	return results
}
