package kfake

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The first broker has frozen: it accepts connections, and never answers. The
// member joins through another one.
func TestFirstBrokerFrozen(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3)
		frozen, err := c.network.Listen("tcp", "127.0.0.1:9000")
		require.NoError(t, err)
		defer frozen.Close()
		go func() {
			for conn, err := frozen.Accept(); err == nil; conn, err = frozen.Accept() {
				go func() { _, _ = io.Copy(io.Discard, conn) }()
			}
		}()
		topic := c.newTopic(1)
		topic.Send(0, "a")
		config := topic.Defaults()
		config.Brokers = append([]string{frozen.Addr().String()}, config.Brokers...)
		with.start(t, config).Want("a")
	})
}

// The member retries when a broker hangs during SASL authentication.
func TestFrozenInSASL(t *testing.T) {
	simulateEach(t, func(t *testing.T, with client) {
		c := newVirtualCluster(t, 3, kfake.EnableSASL(), kfake.Superuser("PLAIN", "u", "u"), kfake.SeedTopics(1, "t"))
		topic := c.seeded("t")
		config := topic.Defaults()
		config.SASL = plain.Mechanism{Username: "u", Password: "u"}
		var handshakes atomic.Int32
		config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := topic.Dial(ctx, network, address)
			return &freezing{Conn: conn, handshakes: &handshakes}, err
		}
		w := with.start(t, config)
		poll.Until(t, "a member", func() bool { return w.Source.Health() == nil })
	})
}

// freezing is a connection that loses everything from one of the first SASL
// handshakes on.
type freezing struct {
	net.Conn
	handshakes *atomic.Int32
	frozen     bool
}

func (c *freezing) Write(b []byte) (int, error) {
	if len(b) > 6 && kmsg.Key(binary.BigEndian.Uint16(b[4:])) == kmsg.SASLHandshake && c.handshakes.Add(1) <= 4 {
		c.frozen = true
	}
	if c.frozen {
		return len(b), nil
	}
	return c.Conn.Write(b)
}
