package idempotency_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// overNetwork returns a function that posts to h through a proxy.
func overNetwork(t *testing.T, h http.Handler) (*faultproxy.Proxy, func(key string) (*httptest.ResponseRecorder, error)) {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	proxy, url := faultproxy.InFrontOf(t, server.URL)
	return proxy, func(key string) (*httptest.ResponseRecorder, error) {
		r, err := http.NewRequest(http.MethodPost, url, strings.NewReader("10"))
		require.NoError(t, err)
		r.Header = http.Header{"User": {"alice"}, "Idempotency-Key": {key}}
		response, err := server.Client().Do(r)
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()
		w := httptest.NewRecorder()
		w.Header()["Idempotent-Replayed"] = response.Header["Idempotent-Replayed"]
		w.WriteHeader(response.StatusCode)
		_, err = io.Copy(w, response.Body)
		return w, err
	}
}

// Guarantee: R1.
func TestTheAnswerIsLostAfterTheCommit(t *testing.T) {
	s := newShop(t)
	proxy, send := overNetwork(t, s.handle(config{}, s.pay))
	proxy.CutBefore(faultproxy.Reply, "201 Created")

	_, err := send("k")
	t.Log(err)
	require.Error(t, err)
	s.requireRows(1, "completed")

	w, err := send("k")
	require.NoError(t, err)
	requireResponse(t, "replayed 201 payment 1", w)
	s.requireRows(1, "completed")
}

// Guarantee: R1.
func TestTwoIdenticalRequestsRace(t *testing.T) {
	t.Parallel()
	for _, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.Serializable} {
		t.Run(string(level), func(t *testing.T) {
			s, barrier := newShop(t), make(chan struct{})
			cfg := config{Wait: testTimeout, Isolation: level}
			first := postAsync(s.handle(cfg, s.blockingPay(barrier)))
			<-barrier
			second := postAsync(s.handle(cfg, s.pay))
			require.Eventually(t, func() bool {
				return s.Int(t, `select count(*) from pg_stat_activity where wait_event = 'transactionid' and query ~ '%s'`) == 1
			}, testTimeout, 10*time.Millisecond)
			<-barrier

			requireResponse(t, "201 payment 1", <-first)
			requireResponse(t, "replayed 201 payment 1", <-second)
			s.requireRows(1, "completed")
		})
	}
}

// Guarantee: R1.
func TestTheSameKeyWithAnotherPayload(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{}, s.pay)
	requireResponse(t, "201 payment 1", post(h))
	requireProblem(t, 422, "another request", serve(h, request("/payments", `{"amount":99}`)))
	requireResponse(t, "replayed 201 payment 1", post(h))
	s.requireRows(1, "completed")
}

func TestARetryAfterTheKeysExpiry(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{AnswerLifetime: time.Microsecond}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		s.pay(tx, w, r)
		idempotency.FromContext(r.Context()).ResourceID = "1"
	})
	requireResponse(t, "201 payment 1", post(h))
	header := requireProblem(t, 410, `"original_status":201,"resource_id":"1"`, post(h))
	require.Equal(t, "/payments/1", header.Get("Location"))
	s.requireRows(1, "completed")
}

func TestAutomaticClientRetryIsReplayed(t *testing.T) {
	s := newShop(t)
	proxy, send := overNetwork(t, s.handle(config{}, s.pay))
	_, err := send("first") // it does so on a connection that it has used before
	require.NoError(t, err)
	proxy.CutBefore(faultproxy.Reply, "201 Created")

	w, err := send("second")

	require.NoError(t, err)
	requireResponse(t, "replayed 201 payment 2", w)
	s.requireRows(2, "completed", "completed")
}

func TestConcurrentRequestGets409(t *testing.T) {
	s, barrier := newShop(t), make(chan struct{})
	cfg := config{Wait: 200 * time.Millisecond}
	h := s.handle(cfg, s.blockingPay(barrier))
	first := postAsync(h)
	<-barrier

	taken := s.Stat().AcquireCount()
	requireProblem(t, 409, "still running", post(h))
	require.Equal(t, taken, s.Stat().AcquireCount(), "in the same process it waits without a connection")
	require.Equal(t, "1", requireProblem(t, 409, "still running", post(s.handle(cfg, s.pay))).Get("Retry-After"))

	<-barrier
	requireResponse(t, "201 payment 1", <-first)
	s.requireRows(1, "completed")
}

func TestClientDisconnectDoesNotRollBack(t *testing.T) {
	s := newShop(t)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	h := s.handle(config{}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		hangUp()
		s.pay(tx, w, r)
	})
	serve(h, request("/", "").WithContext(ctx))
	requireResponse(t, "replayed 201 payment 1", serve(h, request("/", "")))
}

func (s *shop) behindProxy(cfg config) (*faultproxy.Proxy, *idempotency.Keys) {
	proxy, url := faultproxy.InFrontOf(s.t, pgtest.URL(s.t))
	pool := pgtest.Pool(s.t, url)
	s.t.Cleanup(pool.Close)
	return proxy, s.keysOn(pool, cfg)
}

func TestRetrySucceedsAfterOutage(t *testing.T) {
	s := newShop(t)
	proxy, keys := s.behindProxy(config{})
	h := keys.Handle("pay", s.pay)
	proxy.Refuse()
	require.Equal(t, "1", requireProblem(t, 503, `same key"}`, post(h)).Get("Retry-After"))
	s.requireRows(0)
	proxy.Accept()
	requireResponse(t, "201 payment 1", post(h))
}

func TestTheOutcomeOfTheCommitIsUnknown(t *testing.T) {
	s := newShop(t)
	proxy, keys := s.behindProxy(config{Wait: testTimeout})
	h := keys.Handle("pay", s.pay)

	proxy.CutBefore(faultproxy.Request, "payment 1")
	requireProblem(t, 503, "same key", post(h))
	s.requireRows(0)

	proxy.CutBefore(faultproxy.Reply, "COMMIT\x00")
	requireResponse(t, "replayed 201 payment 2", post(h))
	s.requireRows(1, "completed")
}

func TestAFrozenHandlerLosesItsKey(t *testing.T) {
	s := newShop(t)
	limits := config{HandlerTimeout: time.Millisecond, DatabaseTimeout: time.Second, Wait: testTimeout}
	frozen := s.handle(limits, func(_ pgx.Tx, w http.ResponseWriter, _ *http.Request) {
		requireResponse(t, "201 payment 1", post(s.handle(config{Wait: testTimeout}, s.pay)))
		fmt.Fprint(w, "too late")
	})
	requireProblem(t, 503, "same key", post(frozen))
	s.requireRows(1, "completed")
}
