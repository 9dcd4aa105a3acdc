package idempotency_test

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

func keylessRequest(ctx context.Context) *http.Request {
	r := request("/payments", `{"amount":10}`).WithContext(ctx)
	r.Header.Del("Idempotency-Key")
	return r
}

// Guarantee: R6.
func TestKeylessClientThatLeavesAndRetriesPaysOnce(t *testing.T) {
	s := newShop(t)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	announced := 0
	h := s.handle(config{OptionalKey: true}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		hangUp()
		assert.NoError(t, r.Context().Err(), "a canceled handler could return half done")
		assert.NoError(t, inbox.AfterCommit(r.Context(), func(context.Context) { announced++ }))
		s.pay(tx, w, r)
	})
	requireProblem(t, 503, "unavailable", serve(h, keylessRequest(ctx)))
	s.requireRows(0)

	requireResponse(t, "201 payment 2", serve(h, keylessRequest(t.Context())))
	s.requireRows(1, "completed")
	require.Equal(t, 1, announced)
}

// Guarantee: R6.
func TestKeylessRequestBooksItsStepAfterTheClientHasLeft(t *testing.T) {
	s := newShop(t)
	store, err := steps.New(s.Pool, steps.Config{Schema: s.Schema})
	require.NoError(t, err)
	t.Cleanup(store.Close)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	charges := 0
	h := s.handle(config{OptionalKey: true}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		_, err := steps.Do(r.Context(), store.FromContext(r.Context()), "charge", func(context.Context, string) (int, error) {
			hangUp()
			charges++
			return charges, nil
		})
		assert.NoError(t, err)
		s.pay(tx, w, r)
	})
	requireResponse(t, "201 payment 1", serve(h, keylessRequest(ctx)))
	require.Equal(t, 1, charges)
	require.Equal(t, 1, s.Int(t, `select count(*) from %s.payments`))
}

const countStoredResponses = `select count(*) from %s.api_idempotency
	where response_body is not null or response_headers is not null or location is not null`

// Guarantee: R6.
func TestKeylessResponseIsNotStored(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{OptionalKey: true}, s.pay)
	w := serve(h, keylessRequest(t.Context()))
	requireResponse(t, "201 payment 1", w)
	require.Equal(t, "/payments/1", w.Header().Get("Location"))
	require.Zero(t, s.Int(t, countStoredResponses))

	// Another service can forward a key that it has generated.
	requireResponse(t, "201 payment 2", post(h, "Idempotency-Key", "generated-A"))
	requireResponse(t, "replayed 201 payment 2", post(h, "Idempotency-Key", "generated-A"))
}

func TestKeylessResponseIsNotStoredByFinish(t *testing.T) {
	s := newShop(t)
	keys := s.keys(config{OptionalKey: true})
	var command []byte
	serve(keys.Handle("export", func(_ pgx.Tx, w http.ResponseWriter, r *http.Request) {
		command, _ = json.Marshal(idempotency.FromContext(r.Context()).Call)
		w.WriteHeader(http.StatusAccepted)
	}), keylessRequest(t.Context()))
	s.requireRows(0, "pending")

	var call idempotency.Call
	require.NoError(t, json.Unmarshal(command, &call))
	require.NoError(t, pgx.BeginFunc(t.Context(), s.Pool, func(tx pgx.Tx) error {
		return keys.Finish(t.Context(), tx, call, answer{Status: 201, Body: []byte("token")})
	}))
	s.requireRows(0, "completed")
	require.Zero(t, s.Int(t, `select count(response_body) from %s.api_idempotency`))
}

// A client that got an error for a committed payment would pay again.
func TestKeylessRequestGetsItsResponseAfterAnUnconfirmedCommit(t *testing.T) {
	s := newShop(t)
	proxy, keys := s.behindProxy(config{OptionalKey: true, Wait: testTimeout})
	h := keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		s.pay(tx, w, r)
		proxy.CutBefore(faultproxy.Reply, "COMMIT\x00")
	})
	requireResponse(t, "201 payment 1", serve(h, keylessRequest(t.Context())))
	s.requireRows(1, "completed")
}
