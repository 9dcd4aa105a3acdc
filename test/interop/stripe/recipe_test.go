package stripe

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/stripe/stripe-go/v85"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

type intent struct {
	ID       string            `json:"id"`
	Status   string            `json:"status"`
	Metadata map[string]string `json:"metadata"`
}

// server follows https://docs.stripe.com/api/errors, and replays the first response for each key,
// errors included. A payment method's name is the
// status that its intent gets, or "declined" for a card error.
type server struct {
	mu            sync.Mutex
	responses     map[string]*httptest.ResponseRecorder
	intents       []intent
	refunds       int
	loseResponses bool
	failRefunds   bool
}

func (s *server) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Method == http.MethodGet {
		data, _ := json.Marshal(s.intents)
		fmt.Fprintf(w, `{"object":"list","has_more":false,"data":%s}`, data)
		return
	}
	key := r.Header.Get("Idempotency-Key")
	if s.responses[key] == nil {
		s.responses[key] = httptest.NewRecorder()
		s.execute(s.responses[key], r)
	}
	if s.loseResponses {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(s.responses[key].Code)
	_, _ = w.Write(s.responses[key].Body.Bytes())
}

func (s *server) execute(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path != "/v1/refunds":
		s.createIntent(w, r)
	case s.failRefunds:
		fmt.Fprint(w, `{"id":"re_0","status":"failed"}`)
	default:
		s.refunds++
		fmt.Fprint(w, `{"id":"re_1","status":"succeeded"}`)
	}
}

func (s *server) createIntent(w http.ResponseWriter, r *http.Request) {
	created := intent{ID: fmt.Sprint("pi_", len(s.intents)), Status: r.FormValue("payment_method"),
		Metadata: map[string]string{"step_key": r.FormValue("metadata[step_key]")}}
	if created.Status == "declined" {
		created.Status = "requires_payment_method"
		w.WriteHeader(http.StatusPaymentRequired)
		fmt.Fprint(w, `{"error":{"type":"card_error","code":"card_declined","message":"Declined."}}`)
	} else {
		_ = json.NewEncoder(w).Encode(created)
	}
	s.intents = append(s.intents, created)
}

func TestRecipe(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(store.Close)
	for _, card := range []string{"succeeded", "declined", "requires_payment_method", "processing"} {
		for _, lost := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, response lost %t", card, lost), func(t *testing.T) {
				s := &server{responses: map[string]*httptest.ResponseRecorder{}, loseResponses: lost}
				sc := newClient(t, s)
				scope := store.Of("billing", t.Name())
				p := Payment{Customer: "cus_1", Card: card, Cents: 500}
				id, err := Charge(t.Context(), sc, scope, p)
				if lost {
					require.Error(t, err)
					require.NotErrorIs(t, err, steps.ErrRefused)
					s.set(func() { s.loseResponses = false })
					id, err = Charge(t.Context(), sc, scope, p)
				}
				if card == "processing" {
					require.ErrorContains(t, err, "undecided")
					require.ErrorContains(t, Refund(t.Context(), sc, scope, p), "undecided")
					s.set(func() { s.intents[0].Status = "succeeded" })
				}
				wantRefunds := 1
				switch card {
				case "succeeded":
					require.NoError(t, err)
					require.Equal(t, "pi_0", id)
					s.set(func() { s.failRefunds = true })
					require.ErrorIs(t, Refund(t.Context(), sc, scope, p), steps.ErrRefused)
					s.set(func() { s.failRefunds = false })
				case "declined", "requires_payment_method":
					require.ErrorIs(t, err, steps.ErrRefused)
					wantRefunds = 0
				}
				for range 2 {
					require.NoError(t, Refund(t.Context(), sc, scope, p))
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				require.Len(t, s.intents, 1)
				require.Equal(t, wantRefunds, s.refunds)
			})
		}
	}
}

func newClient(t *testing.T, s *server) *stripe.Client {
	loopback := httptest.NewServer(s)
	t.Cleanup(loopback.Close)
	return stripe.NewClient("sk_test_dummy", stripe.WithBackends(stripe.NewBackendsWithConfig(&stripe.BackendConfig{
		URL: &loopback.URL, HTTPClient: loopback.Client(), MaxNetworkRetries: stripe.Int64(1),
		EnableTelemetry: stripe.Bool(false), LeveledLogger: &stripe.LeveledLogger{Level: stripe.LevelNull},
	})))
}

func TestManualQuotesTheRecipe(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("recipe_test.go")
	require.NoError(t, err)
	page, err := os.ReadFile("../../../docs/payments.md")
	require.NoError(t, err)
	_, recipe, _ := strings.Cut(string(source), "\n)\n\n")
	require.Contains(t, string(page), "```go\n"+recipe+"```")
}
