package idempotency_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

const testTimeout = 30 * time.Second

type (
	config  = idempotency.Config
	answer  = idempotency.Answer
	handler = func(pgx.Tx, http.ResponseWriter, *http.Request)
)

// shop is a schema with a table of payments.
type shop struct {
	*pgtest.DB
	t testing.TB
}

func newShop(t *testing.T) *shop {
	t.Parallel()
	return shopOn(t, pgtest.New(t))
}

func shopOn(t testing.TB, db *pgtest.DB) *shop {
	db.MustExec(t, `create table %s.payments (id serial primary key, ref int unique deferrable initially deferred)`)
	return &shop{DB: db, t: t}
}

// keys returns new Keys, which act as a separate server process.
func (s *shop) keys(cfg config) *idempotency.Keys { return s.keysOn(s.Pool, cfg) }

func (s *shop) keysOn(pool *pgxpool.Pool, cfg config) *idempotency.Keys {
	cfg.Schema, cfg.Logger = s.Schema, slog.New(slog.NewTextHandler(s.t.Output(), nil))
	cfg.Tenant = func(r *http.Request) string { return r.Header.Get("User") }
	if cfg.DatabaseTimeout == 0 {
		cfg.DatabaseTimeout = testTimeout
	}
	keys, err := idempotency.New(pool, cfg)
	require.NoError(s.t, err)
	return keys
}

func (s *shop) handle(cfg config, h handler) http.Handler { return s.keys(cfg).Handle("pay", h) }

func (s *shop) insertPayment(ctx context.Context, tx pgx.Tx) (id int) {
	assert.NoError(s.t, tx.QueryRow(ctx, s.SQL(`insert into %s.payments default values returning id`)).Scan(&id))
	return id
}

func (s *shop) pay(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
	id := s.insertPayment(r.Context(), tx)
	w.Header().Set("Location", fmt.Sprint("/payments/", id))
	w.WriteHeader(http.StatusCreated)
	fmt.Fprint(w, "payment ", id)
}

// blockingPay sends to barrier twice before it pays: to report that it has started, and to wait.
func (s *shop) blockingPay(barrier chan struct{}) handler {
	return func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		for range 2 {
			select {
			case barrier <- struct{}{}:
			case <-s.t.Context().Done():
			}
		}
		s.pay(tx, w, r)
	}
}

// requireRows checks the number of payments, the states of all keys, and that no connection is held.
func (s *shop) requireRows(payments int, states ...string) {
	s.t.Helper()
	require.Equal(s.t, payments, s.Int(s.t, `select count(*) from %s.payments`), "payments")
	var got []string
	require.NoError(s.t, s.QueryRow(s.t.Context(), s.SQL(`select array_agg(state::text) from %s.api_idempotency`)).Scan(&got))
	require.ElementsMatch(s.t, states, got)
	require.Eventually(s.t, func() bool { return s.Stat().AcquiredConns() == 0 }, testTimeout, time.Millisecond)
}

// request returns a POST from alice with the key "k". header holds name and value pairs that override them.
func request(target, body string, header ...string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, target, strings.NewReader(body))
	r.Header = http.Header{"User": {"alice"}, "Idempotency-Key": {"k"}}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r
}

func serve(h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func post(h http.Handler, header ...string) *httptest.ResponseRecorder {
	return serve(h, request("/payments", `{"amount":10}`, header...))
}

func postAsync(h http.Handler) <-chan *httptest.ResponseRecorder {
	answered := make(chan *httptest.ResponseRecorder, 1)
	go func() { answered <- post(h) }()
	return answered
}

// requireResponse checks "status body", which has the prefix "replayed" for a replay.
func requireResponse(t *testing.T, want string, w *httptest.ResponseRecorder) {
	t.Helper()
	got := strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body))
	if w.Header().Get("Idempotent-Replayed") == "true" {
		got = "replayed " + got
	}
	t.Log(got)
	require.Equal(t, want, got)
}

func requireProblem(t *testing.T, status int, detail string, w *httptest.ResponseRecorder) http.Header {
	t.Helper()
	t.Log(w.Code, w.Body)
	require.Equal(t, status, w.Code)
	require.Equal(t, "application/problem+json", w.Header().Get("Content-Type"))
	require.Contains(t, w.Body.String(), detail)
	return w.Header()
}
