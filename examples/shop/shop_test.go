package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

func TestPlaceOrderUnderFaults(t *testing.T) {
	t.Parallel()
	s := shop{placed: channel{name: "placed", topic: "placed"}}
	idempotencytest.Run(t, idempotencytest.Case{
		DatabaseURL: pgtest.URL(t),
		Timeout:     2 * time.Minute, // for a busy machine
		Setup:       tables,
		Handler:     func(e idempotencytest.Env) http.Handler { return e.Keys.Handle("place-order", s.placeOrder) },
		Request: func() *http.Request {
			return httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader(`{"id": "E-1", "cents": 1250, "country": "DE"}`))
		},
		Strict: true,
	})
}

// The shop has a consumer for each handler. The test selects them by a message's type, so that they share its runs.
func TestHandlersUnderFaults(t *testing.T) {
	t.Parallel()
	message := func(kind, key string, body any) *consumer.Message {
		m := consumertest.JSON(body)[0]
		m.Type = kind
		m.Key = []byte(key)
		return m
	}
	first := order{ID: "E-1", Cents: 1250, Country: "DE"}
	second := order{ID: "E-2", Cents: 700, Country: "FR"}
	consumertest.Run(t, consumertest.Case{
		DatabaseURL: pgtest.URL(t),
		Timeout:     2 * time.Minute, // for a busy machine
		Setup:       tables,
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			store, err := steps.New(e.Pool, steps.Config{})
			require.NoError(t, err)
			s := shop{calls: store, client: e.HTTP, providerURL: "http://127.0.0.1/charges", paid: channel{name: "paid", topic: "paid"}}
			return ackafter.Consumer{Handler: consumer.Mux[pgx.Tx]{
				Handlers: map[string]consumer.Handler[pgx.Tx]{
					"charge": consumer.JSON(s.charge),
					"book":   consumer.JSON(s.book),
					"ship":   consumer.JSON(s.ship),
					"audit":  consumer.JSON(auditLedger),
				},
				Unknown: consumer.FailUnknown,
			}}.RunnerConfig()
		},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var c charge
			assert.NoError(t, json.NewDecoder(r.Body).Decode(&c))
			fmt.Fprint(w, "ch_", c.Order.ID)
		}),
		Messages: []*consumer.Message{
			message("charge", first.ID, first),
			message("book", "ch_E-2", charge{Order: second}),
			message("ship", second.ID, second),
			message("audit", "audit-ledger", ackafter.Tick{}),
		},
		Changed: []byte(`{"id": "E-1", "cents": 1500, "country": "DE"}`),
		Strict:  true,
	})
}
