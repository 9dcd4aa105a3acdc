package pgtest

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgxpool"
)

// Traffic counts the protocol messages that a pool sends. The zero value is ready for concurrent use.
type Traffic struct {
	// Statements includes begin and commit.
	Statements atomic.Int64
	// Parses counts the statements of the extended protocol that the server had to parse, and so to plan.
	// A tracer cannot see them all.
	Parses atomic.Int64
	// RoundTrips counts the writes, after each of which pgx waits for the server.
	RoundTrips atomic.Int64
}

// Watch makes a pool report to t. It turns TLS off.
func (t *Traffic) Watch(c *pgxpool.Config) {
	c.ConnConfig.TLSConfig = nil
	c.ConnConfig.Fallbacks = nil
	dial := c.ConnConfig.DialFunc
	c.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return watchedConn{conn, t}, nil
	}
}

// Reset sets the counts to zero.
func (t *Traffic) Reset() {
	t.Statements.Store(0)
	t.Parses.Store(0)
	t.RoundTrips.Store(0)
}

type watchedConn struct {
	net.Conn
	traffic *Traffic
}

// Write relies on pgx, which writes whole messages. Each has a type byte and a length, except for the
// startup message, which begins with a zero.
func (c watchedConn) Write(p []byte) (int, error) {
	const header = 5
	c.traffic.RoundTrips.Add(1)
	for rest := p; len(rest) >= header && rest[0] != 0; {
		switch rest[0] {
		case 'E', 'Q':
			c.traffic.Statements.Add(1)
		case 'P':
			c.traffic.Parses.Add(1)
		}
		size := 1 + int(binary.BigEndian.Uint32(rest[1:]))
		rest = rest[min(len(rest), size):]
	}
	return c.Conn.Write(p)
}
