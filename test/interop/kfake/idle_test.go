package kfake

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

const idlePartitions = 300

func TestIdleCost(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3, kfake.SeedTopics(idlePartitions, "idle"))
		compareIdleCost(t, with, c.network.DialContext, c.ListenAddrs(), "idle")
	})
}

// compareIdleCost runs a source with default settings beside franz-go with the same fetch wait.
func compareIdleCost(t *testing.T, with client, dial kafkatest.Dial, brokers []string, topic string) {
	ours, theirs := &meter{via: dial}, &meter{via: dial}
	peer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup("theirs"), kgo.ConsumeTopics(topic),
		kgo.Dialer(theirs.dial), kgo.FetchMaxWait(500*time.Millisecond))
	require.NoError(t, err)
	defer peer.Close()
	w := with.start(t, kafka.Config{Brokers: brokers, Group: "ours", Topics: []string{topic}, Dial: ours.dial, Logger: slog.New(slog.DiscardHandler)})
	defer w.Stop()
	poll.Until(t, "all partitions are being fetched", func() bool {
		_, generation := peer.GroupMetadata()
		return generation > 0 && len(lags(w.Source)) == idlePartitions
	})
	for range 2 { // the first round lets both settle
		ours.requests.Store(0)
		theirs.requests.Store(0)
		time.Sleep(15 * time.Second)
	}
	t.Logf("%d connections and %d requests; franz-go: %d and %d", ours.open.Load(), ours.requests.Load(), theirs.open.Load(), theirs.requests.Load())
	require.LessOrEqual(t, ours.open.Load(), int64(15))
	require.LessOrEqual(t, ours.requests.Load(), 2*theirs.requests.Load())
}

// meter counts open connections and their requests.
type meter struct {
	via            kafkatest.Dial
	open, requests atomic.Int64
}

func (m *meter) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := m.via(ctx, network, address)
	if err != nil {
		return nil, err
	}
	m.open.Add(1)
	return meteredConn{conn, &m.requests, sync.OnceFunc(func() { m.open.Add(-1) })}, nil
}

type meteredConn struct {
	net.Conn
	requests *atomic.Int64
	closed   func()
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.requests.Add(1)
	return c.Conn.Write(b)
}

func (c meteredConn) Close() error {
	c.closed()
	return c.Conn.Close()
}
