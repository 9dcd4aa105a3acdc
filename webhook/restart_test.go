//go:build unix

package webhook_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/webhook"
)

// service is an app that records each webhook in the table effects of a private server.
type service struct {
	t        *testing.T
	database *servers.PostgreSQL
	app      *ackafter.App
	url      string
	received atomic.Int64
	wait     func() error // returns the result of Run
}

func startService(t *testing.T, cfg ackafter.Config, storeTimeout time.Duration) *service {
	s := &service{t: t, database: pgtest.StartServer(t, servers.PostgreSQLConfig{})}
	cfg.DatabaseURL = s.database.URL()
	cfg.Keep = 30 * 24 * time.Hour
	cfg.Logger = slog.New(slog.DiscardHandler)
	var err error
	s.app, err = ackafter.Open(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(s.app.Close)
	_, err = s.app.Pool().Exec(t.Context(), "create table effects (id text)")
	require.NoError(t, err)

	endpoint, err := s.app.Webhook(webhook.Config{Name: "provider", Verifier: s, StoreTimeout: storeTimeout})
	require.NoError(t, err)
	s.app.Consume(ackafter.Consumer{Name: "events", Source: endpoint, Handler: consumer.HandlerFunc[pgx.Tx](recordEffect)})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.url = "http://" + listener.Addr().String()
	s.app.Add(consumer.HTTPServer{Listener: listener, Handler: endpoint})

	result := make(chan error, 1)
	go func() { result <- s.app.Run(t.Context()) }()
	s.wait = sync.OnceValue(func() error { return <-result })
	t.Cleanup(func() { assert.NoError(t, s.wait()) })
	poll.Until(t, "the endpoint is consumed", func() bool { return endpoint.Health() == nil })
	return s
}

func recordEffect(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	return inbox.ExecOne(ctx, tx, "insert into effects values ($1)", m.ID)
}

// Verify accepts and counts every request.
func (s *service) Verify(_ *http.Request, body []byte) (webhook.Delivery, error) {
	s.received.Add(1)
	return webhook.Delivery{ID: string(body)}, nil
}

func (s *service) awaitRequests(n int64) {
	poll.Until(s.t, "the requests arrive", func() bool { return s.received.Load() >= n })
}

// send posts n webhooks at ten a second, and resends none. It checks their status, and logs the slowest response.
func (s *service) send(n, status int) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	pace := time.Tick(100 * time.Millisecond)
	durations := make([]time.Duration, n)
	var requests sync.WaitGroup
	for i := range n {
		<-pace
		requests.Go(func() {
			began := time.Now()
			response, err := client.Post(s.url, "text/plain", strings.NewReader(fmt.Sprint(i)))
			durations[i] = time.Since(began)
			if assert.NoError(s.t, err) {
				assert.Equal(s.t, status, response.StatusCode)
				assert.NoError(s.t, response.Body.Close())
			}
		})
	}
	requests.Wait()
	s.t.Logf("the slowest of %d responses took %v", n, slices.Max(durations))
}

// count returns the result of a query, or -1 if it fails.
func (s *service) count(sql string) (n int) {
	if err := s.app.Pool().QueryRow(s.t.Context(), sql).Scan(&n); err != nil {
		return -1
	}
	return n
}

// Guarantee: R5.
func TestDatabaseRestartLosesNoWebhook(t *testing.T) {
	t.Parallel()
	const webhooks = 120
	// A busy machine can need longer than the default StoreTimeout to restart a server.
	s := startService(t, ackafter.Config{SkipSignalHandling: true}, 2*time.Minute)
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { s.send(webhooks, http.StatusOK) })

	s.awaitRequests(20)
	began := time.Now()
	require.NoError(t, s.database.Stop(t.Context()))
	s.awaitRequests(min(s.received.Load()+15, webhooks))
	require.NoError(t, s.database.Start(t.Context()))
	t.Logf("the restart took %v", time.Since(began))
	sender.Wait()

	poll.Equal(t, "the queue is drained", 0, func() int { return s.count("select count(*) from ackafter.webhook_deliveries") })
	require.Equal(t, webhooks, s.count("select count(distinct id) from effects"))
	require.Equal(t, webhooks, s.count("select count(*) from effects"))
}

// This test signals its own process, so every other app in this package needs SkipSignalHandling.
func TestSIGTERMDuringAnOutageEndsRunInTime(t *testing.T) {
	t.Parallel()
	const webhooks = 20
	s := startService(t, ackafter.Config{}, 0)
	require.NoError(t, s.database.Stop(t.Context()))
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { s.send(webhooks, http.StatusServiceUnavailable) })
	s.awaitRequests(webhooks)

	began := time.Now()
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	require.NoError(t, s.wait(), "Run returns an error if it exceeds StopWithin")
	t.Logf("Run returned after %v", time.Since(began))
}
