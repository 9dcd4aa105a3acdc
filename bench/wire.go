package main

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/bench/internal/latency"
)

// wire counts what a pool sends to PostgreSQL, and adds latency to it. It relies on pgx, which writes
// once per round trip. With TLS, the count of statements is meaningless. It is safe for concurrent use.
type wire struct {
	latency           time.Duration
	trips, statements atomic.Int64
}

type traffic struct{ Trips, Statements int64 }

func (t traffic) plus(o traffic) traffic {
	return traffic{t.Trips + o.Trips, t.Statements + o.Statements}
}

func (t traffic) minus(o traffic) traffic {
	return traffic{t.Trips - o.Trips, t.Statements - o.Statements}
}

func (w *wire) traffic() traffic { return traffic{w.trips.Load(), w.statements.Load()} }

func (w *wire) wrap(dial pgconn.DialFunc) pgconn.DialFunc {
	dial = latency.Add(dial, w.latency)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return wireConn{conn, w}, nil
	}
}

type wireConn struct {
	net.Conn
	wire *wire
}

func (c wireConn) Write(p []byte) (int, error) {
	c.wire.trips.Add(1)
	c.wire.statements.Add(countStatements(p))
	return c.Conn.Write(p)
}

// countStatements counts the Execute and Query messages in p. Each message has a type byte and a length,
// except for the startup message, which begins with a zero.
func countStatements(p []byte) (n int64) {
	const header = 5
	for len(p) >= header && p[0] != 0 {
		if p[0] == 'E' || p[0] == 'Q' {
			n++
		}
		size := 1 + int64(binary.BigEndian.Uint32(p[1:]))
		p = p[min(int64(len(p)), size):]
	}
	return n
}
