package idempotency_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestPanicSetsStatus500(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		s.pay(tx, w, r)
		panic("boom")
	})
	w := httptest.NewRecorder()
	require.PanicsWithValue(t, "boom", func() { h.ServeHTTP(w, request("/", "")) })
	requireResponse(t, "500", w)
	s.requireRows(0)
}

func TestUnusedTransactionIsLoggedOncePerRoute(t *testing.T) {
	s := newShop(t)
	var log strings.Builder
	keys, err := idempotency.New(s.Pool, config{Schema: s.Schema, DatabaseTimeout: testTimeout,
		Tenant: func(*http.Request) string { return "alice" }, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.HandleFunc("/used", func(w http.ResponseWriter, r *http.Request) { s.pay(idempotency.FromContext(r.Context()).Tx, w, r) })
	mux.HandleFunc("/rejected", http.NotFound)
	mux.HandleFunc("/unused", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, idempotency.FromContext(r.Context()).Call) })
	mux.HandleFunc("/silent", func(http.ResponseWriter, *http.Request) {})
	h := keys.Middleware("pay")(mux)
	for path, want := range map[string]int{"/used": 0, "/rejected": 0, "/unused": 1, "/silent": 1} {
		log.Reset()
		for i := range 2 {
			serve(h, request(path, "", "Idempotency-Key", fmt.Sprint(path, i)))
		}
		require.Equal(t, want, strings.Count(log.String(), "did not use its transaction"), path)
	}
}

// An echo handler rejects its input by returning an error. A warning for that would use up the route's only one.
func TestReturnedErrorDoesNotHideAnUnusedTransaction(t *testing.T) {
	s := newShop(t)
	var log strings.Builder
	keys, err := idempotency.New(s.Pool, config{Schema: s.Schema, DatabaseTimeout: testTimeout,
		Tenant: func(*http.Request) string { return "alice" }, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	adapter := keys.Adapter("pay")
	for _, result := range []error{errors.New("the amount is missing"), nil} {
		err := adapter(httptest.NewRecorder(), request("/", ""), func(http.ResponseWriter, *http.Request) error { return result })
		require.Equal(t, result, err)
		require.Equal(t, result == nil, strings.Contains(log.String(), "did not use its transaction"))
	}
}

func TestProblemTypesAreStable(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{MaxAnswerBytes: 1, MaxRequestBytes: 20}, s.pay)
	post(h)
	for want, w := range map[string]*httptest.ResponseRecorder{
		"key-mismatch":         serve(h, request("/other", "")),
		"response-gone":        post(h),
		"invalid-key":          post(h, "Idempotency-Key", ""),
		"unauthenticated":      post(h, "User", ""),
		"unsupported-protocol": post(h, "Content-Type", "application/grpc"),
		"body-too-large":       serve(h, request("/", strings.Repeat("x", 21))),
		"internal":             post(h, "User", "\x01"),
	} {
		var problem struct{ Type string }
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &problem))
		require.Equal(t, "urn:ackafter:problem:"+want, problem.Type)
	}
}

func TestCommitIsDurableEvenIfTheHandlerTurnsThatOff(t *testing.T) {
	s, ctx := newShop(t), t.Context()
	s.MustExec(t, `create function %s.require_durable() returns trigger language plpgsql as
$$ begin assert current_setting('synchronous_commit') <> 'off'; return null; end $$;
create constraint trigger durable after update on %s.api_idempotency initially deferred
for each row execute function %s.require_durable()`)
	const async = "set local synchronous_commit = off"
	keys := s.keys(config{})
	_, err := keys.Do(ctx, call("k"), func(ctx context.Context, tx pgx.Tx) (answer, error) {
		_, err := tx.Exec(ctx, async)
		return answer{Status: http.StatusAccepted}, err
	})
	require.NoError(t, err)
	require.NoError(t, pgx.BeginTxFunc(ctx, s, pgx.TxOptions{BeginQuery: "begin; " + async}, func(tx pgx.Tx) error {
		return keys.Finish(ctx, tx, call("k"), answer{})
	}))
}

func TestHandlersCanQueryThePool(t *testing.T) {
	s := newShop(t)
	pool := pgtest.Pool(t, pgtest.URL(t))
	t.Cleanup(pool.Close)
	size := int(pool.Stat().MaxConns())
	for _, method := range []string{http.MethodPost, http.MethodGet} {
		var entered, finished sync.WaitGroup
		entered.Add(size)
		h := s.keysOn(pool, config{}).Handle("pay", func(_ pgx.Tx, _ http.ResponseWriter, r *http.Request) {
			entered.Done()
			entered.Wait()
			assert.NoError(t, pool.Ping(r.Context()))
		})
		for i := range size {
			r := request("/", "", "Idempotency-Key", fmt.Sprint(i))
			r.Method = method
			finished.Go(func() { assert.Equal(t, http.StatusOK, serve(h, r).Code) })
		}
		finished.Wait()
	}
}
