package idempotency_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// withoutKeys is h in a transaction of its own.
func withoutKeys(pool *pgxpool.Pool, h handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := pgx.BeginFunc(r.Context(), pool, func(tx pgx.Tx) error { h(tx, w, r); return nil }); err != nil {
			panic(err)
		}
	})
}

type countingConn struct {
	net.Conn
	writes *atomic.Int32
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestAKeyCostsNoRoundTrip(t *testing.T) {
	s := newShop(t)
	var writes atomic.Int32
	cfg := s.Config()
	cfg.MaxConns = 1
	cfg.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	cfg.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countingConn{conn, &writes}, err
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	defer pool.Close()
	trips := func(h http.Handler) int32 {
		post(h, "User", "prepares the statements")
		writes.Store(0)
		require.Equal(t, 201, post(h).Code)
		return writes.Load()
	}
	h := s.keysOn(pool, config{}).Handle("pay", s.pay)
	require.EqualValues(t, 3, trips(withoutKeys(pool, s.pay)))
	require.EqualValues(t, 3, trips(h))
	require.EqualValues(t, 2, trips(h), "a replay")
}
