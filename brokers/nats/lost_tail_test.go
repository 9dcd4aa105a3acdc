package nats_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/leasetest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
)

// expireLeases makes the server redeliver the first n messages of the stream.
func (b *broker) expireLeases(n int) {
	for sequence := 1; sequence <= n; sequence++ {
		reply := fmt.Sprintf("$JS.ACK.%s.%s.1.%d.%d.0.0", streamName, consumerName, sequence, sequence)
		_, err := b.js.Conn().Request(reply, []byte("-NAK"), poll.Timeout)
		require.NoError(b.t, err)
	}
}

// A power failure takes messages from the stream, but not their deliveries from the consumer. New messages
// then have the sequence numbers of those that the worker holds.
//
// Guarantee: I6.
func TestLostMessagesDoNotSettleThoseWithTheirNumbers(t *testing.T) {
	t.Parallel()
	const lost = 5
	for name, settledFirst := range map[string]bool{"settled before the new ones arrive": true, "settled after they arrive": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options := server.Options{Port: int(netip.MustParseAddrPort(porttest.Address(t)).Port()), StoreDir: storeDir(t)}
			first := startServer(t, options)
			b := connect(t, first.ClientURL())
			b.setStream(jetstream.StreamConfig{})
			b.setConsumer(jetstream.ConsumerConfig{AckWait: time.Hour})
			proxy, url := faultproxy.InFrontOf(t, b.url)
			source := b.source(nats.Config{URL: url})
			next, _ := leasetest.Receive(t, source)
			b.send(0, lost)
			var held []leasetest.Delivery
			for range lost {
				held = append(held, next())
			}
			settle := func() {
				for _, d := range held {
					require.NoError(t, d.Stream.Ack(t.Context(), d.Message))
				}
			}

			proxy.Refuse()
			first.Shutdown()
			first.WaitForShutdown()
			require.NoError(t, os.RemoveAll(filepath.Join(options.StoreDir, "jetstream", "$G", "streams", streamName, "msgs")))
			b = connect(t, startServer(t, options).ClientURL())
			b.send(100, lost)
			require.Equal(t, lost, b.stored())
			poll.Until(t, "a lost connection", func() bool { return source.Health() != nil })
			if settledFirst {
				settle()
			} else {
				b.expireLeases(lost)
			}
			proxy.Accept()

			var fresh []leasetest.Delivery
			for range lost {
				fresh = append(fresh, next())
			}
			if !settledFirst {
				settle()
			}
			var bodies []string
			for _, d := range fresh {
				bodies = append(bodies, string(d.Body))
				require.NoError(t, d.Stream.Ack(t.Context(), d.Message))
			}
			require.ElementsMatch(t, []string{"100", "101", "102", "103", "104"}, bodies)
			poll.Equal(t, "unacknowledged messages", 0, func() int { return b.info().NumAckPending })
		})
	}
}
