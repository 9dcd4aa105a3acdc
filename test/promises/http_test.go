//go:build unix

package promises

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/webhook"
)

// checkout books a new receipt for each request, and responds with it.
func checkout(app *ackafter.App, s settings) error {
	keys, err := app.Keys(idempotency.Config{Tenant: func(*http.Request) string { return "alice" }})
	if err != nil {
		return err
	}
	return s.serve(app, keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		receipt := rand.Text()
		if err := book(r.Context(), tx, receipt); err != nil {
			http.Error(w, "not paid", http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, receipt)
	}))
}

// The response to a request is lost, its worker is killed, and the client repeats the request.
func TestOneEffectPerRequest(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	url := f.useHTTP()
	key := http.Header{"Idempotency-Key": {"order-1"}}
	worker := f.start("checkout")

	network, unreliableURL := faultproxy.InFrontOf(t, url)
	network.CutBefore(faultproxy.Reply, "200 OK")
	require.Error(t, post(t.Context(), unreliableURL, key, "{}").err)
	receipts := f.ledger.entries()
	require.Len(t, receipts, 1)
	worker.Kill()

	f.start("checkout")
	require.Equal(t, response{status: http.StatusOK, body: receipts[0]}, post(t.Context(), url, key, "{}"))
	require.Equal(t, receipts, f.ledger.entries())
}

const webhookSecret = "whsec_test"

// webhooks books the ID of each event that Stripe sends.
func webhooks(app *ackafter.App, s settings) error {
	endpoint, err := app.Webhook(webhook.Config{Name: "stripe", Verifier: webhook.Stripe(webhookSecret)})
	if err != nil {
		return err
	}
	handle := func(ctx context.Context, tx pgx.Tx, event struct{ ID string }) error {
		return book(ctx, tx, event.ID)
	}
	app.Consume(ackafter.Consumer{Name: "stripe-events", Source: endpoint, Handler: consumer.JSON(handle)})
	return s.serve(app, endpoint)
}

// A webhook arrives while the database is unreachable. Its retry gets 200, and the worker is killed before it has booked it.
func TestNoLostWebhook(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	url := f.useHTTP()
	database := f.useDatabaseProxy()
	f.ledger.lock()
	worker := f.start("webhooks")
	require.Equal(t, http.StatusUnauthorized, sendWebhook(t, url, "whsec_wrong", "forged"))

	database.Refuse()
	database.Cut()
	require.Equal(t, http.StatusServiceUnavailable, sendWebhook(t, url, webhookSecret, "evt_1"))
	database.Accept()
	poll.Equal(t, "a retry succeeds", http.StatusOK, func() int { return sendWebhook(t, url, webhookSecret, "evt_1") })
	worker.Kill()

	f.ledger.unlock()
	f.start("webhooks")
	f.ledger.await("evt_1")
	require.Equal(t, []string{"evt_1"}, f.ledger.entries())
}

// sendWebhook signs and sends an event as Stripe does.
func sendWebhook(t *testing.T, url, secret, id string) (status int) {
	t.Helper()
	body := fmt.Sprintf(`{"id": %q}`, id)
	now := time.Now().Unix()
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "%d.%s", now, body)
	res := post(t.Context(), url, http.Header{"Stripe-Signature": {fmt.Sprintf("t=%d,v1=%x", now, mac.Sum(nil))}}, body)
	require.NoError(t, res.err)
	return res.status
}
