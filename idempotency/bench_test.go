package idempotency_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/turns"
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

// BenchmarkCompareRequests sends requests from 8 clients over loopback to a handler without keys,
// with new keys, and with known ones. A handler of one insert is the worst case for keys; a transfer
// also changes two balances.
func BenchmarkCompareRequests(b *testing.B) {
	s := shopOn(b, pgtest.New(b))
	s.MustExec(b, `create table %s.accounts (id int primary key, balance bigint);
		insert into %s.accounts select generate_series(0, 9999), 0`)
	move := s.SQL(`update %s.accounts set balance = balance + $2 where id = $1`)
	var next atomic.Int64
	b.Run("insert", func(b *testing.B) { compare(b, s, "insert", s.pay) })
	b.Run("transfer", func(b *testing.B) {
		compare(b, s, "transfer", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
			for _, amount := range []int{-10, 10} {
				_, err := tx.Exec(r.Context(), move, next.Add(1)%10000, amount)
				assert.NoError(b, err)
			}
			s.pay(tx, w, r)
		})
	})
}

func compare(b *testing.B, s *shop, work string, h handler) {
	const rounds, requests = 20, 300
	plain, keyed := httptest.NewServer(withoutKeys(s.Pool, h)), httptest.NewServer(s.handle(config{}, h))
	defer plain.Close()
	defer keyed.Close()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: testTimeout}
	defer client.CloseIdleConnections()
	newKeys := func() []string {
		keys := make([]string, requests)
		for i := range keys {
			keys[i] = rand.Text()
		}
		return keys
	}
	known := newKeys()
	load(b, client, keyed.URL, known)
	took := map[string][]float64{}
	contender := func(name, url string, keys func() []string) turns.Contender {
		return turns.Contender{Name: name, Turn: func() float64 {
			turnKeys := keys()
			began := time.Now()
			took[name] = append(took[name], load(b, client, url, turnKeys)...)
			return requests / time.Since(began).Seconds()
		}}
	}
	turns.Compare(b, rounds, contender(work, plain.URL, newKeys), contender(work+"-key", keyed.URL, newKeys),
		contender(work+"-replay", keyed.URL, func() []string { return known }))
	for name, all := range took {
		b.ReportMetric(percentile(all, 50), name+"-p50-ms")
		b.ReportMetric(percentile(all, 99), name+"-p99-ms")
	}
}

const clients = 8

// load sends a request for each key, and returns their milliseconds.
func load(b *testing.B, client *http.Client, url string, keys []string) []float64 {
	took := make([]float64, len(keys))
	var wg sync.WaitGroup
	for first := range clients {
		wg.Go(func() {
			for i := first; i < len(keys); i += clients {
				began := time.Now()
				r, _ := http.NewRequest(http.MethodPost, url, strings.NewReader(fmt.Sprintf(`{"to":%d,"amount":10}`, i)))
				r.Header = http.Header{"User": {"alice"}, "Idempotency-Key": {keys[i]}}
				response, err := client.Do(r)
				if !assert.NoError(b, err) {
					return
				}
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
				assert.Equal(b, 201, response.StatusCode)
				took[i] = time.Since(began).Seconds() * 1000
			}
		})
	}
	wg.Wait()
	return took
}

func percentile(figures []float64, p int) float64 {
	slices.Sort(figures)
	return figures[len(figures)*p/100]
}
