// Package latency makes a local server respond like a distant one.
package latency

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Add returns a dial function whose round trips take d longer. The client must write once per round trip, as pgx does.
// TLS divides a large write, and each part is then delayed.
func Add(dial pgconn.DialFunc, d time.Duration) pgconn.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return delayedConn{conn, d}, nil
	}
}

type delayedConn struct {
	net.Conn
	delay time.Duration
}

func (c delayedConn) Write(p []byte) (int, error) {
	time.Sleep(c.delay)
	return c.Conn.Write(p)
}

// Pool returns a pool of ten connections to the server of local, whose round trips take 1 ms longer.
// It is closed when the benchmark ends.
func Pool(b *testing.B, local *pgxpool.Pool) *pgxpool.Pool {
	b.Helper()
	cfg := local.Config()
	cfg.MaxConns = 10
	cfg.ConnConfig.DialFunc = Add(cfg.ConnConfig.DialFunc, time.Millisecond)
	pool, err := pgxpool.NewWithConfig(b.Context(), cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(pool.Close)
	return pool
}
