package main

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/outbox"
)

// newBilling returns a world without webhooks.
func newBilling(t *testing.T) *world {
	w := newWorld(t.Context(), t)
	w.stripe.locked(func() { w.stripe.onEffect = nil })
	return w
}

func (w *world) inTx(f func(context.Context, pgx.Tx) error) {
	require.NoError(w.t, pgx.BeginFunc(w.t.Context(), w.pool, func(tx pgx.Tx) error { return f(w.t.Context(), tx) }))
}

// subscribe starts a subscription whose ID is that of its customer.
func (w *world) subscribe(customer, card string, started time.Time) {
	w.inTx(func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `insert into subscriptions (id, started, customer, card, cents) values ($1, $2, $1, $3, 500)`, customer, started, card)
		require.NoError(w.t, err)
		return schedule(ctx, tx, renewal{Subscription: customer})
	})
}

func (w *world) unsubscribe(customer string) {
	w.inTx(func(ctx context.Context, tx pgx.Tx) error { return unsubscribe(ctx, tx, customer) })
}

func (w *world) timers() []string {
	return w.strings(`select id from ackafter.outbox_scheduled where destination = 'renewals' order by id`)
}

func TestCustomerSubscribesAndCancels(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	id := w.call("cus_1", "/subscriptions?card=succeeded", "subscribe")
	w.settle()
	require.Equal(t, "shipped", w.statuses())

	stranger := client{shopURL: "http://" + w.listener.Addr().String(), customer: "cus_2"}
	_, err := call[string](t.Context(), stranger, http.MethodPost, "/subscriptions/"+id+"/cancel", "cancel")
	require.ErrorContains(t, err, "404")
	_, err = call[orderState](t.Context(), stranger, http.MethodGet, "/orders/renew-"+id+"-0", "")
	require.ErrorContains(t, err, "404")
	_, err = call[string](t.Context(), stranger, http.MethodPost, "/subscriptions", "no card")
	require.ErrorContains(t, err, "400")
	require.Equal(t, []string{"renew-" + id + "-1"}, w.timers())

	w.call("cus_1", "/subscriptions/"+id+"/cancel", "cancel")
	require.Empty(t, w.timers())
	w.requireBalance("cus_1", 1, 0)
}

func TestRenewalsDoNotDrift(t *testing.T) {
	t.Parallel()
	w := newBilling(t)
	w.subscribe("a", "succeeded", time.Date(2099, time.January, 31, 9, 0, 0, 0, time.UTC))
	w.inTx(func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `set local time zone interval '-10:00'`) // where the subscription starts on 30 January
		for period := range 3 {
			require.NoError(t, renew(ctx, tx, renewal{"a", period}))
		}
		return err
	})
	require.Equal(t, []string{"2099-01-31 09:00:00", "2099-02-28 09:00:00", "2099-03-31 09:00:00", "2099-04-30 09:00:00"},
		w.strings(`select (not_before at time zone 'UTC')::text from ackafter.outbox_scheduled order by id`))
}

func TestEveryMissedPeriodIsChargedOnce(t *testing.T) {
	t.Parallel()
	w := newBilling(t)
	w.subscribe("a", "succeeded", time.Now().Add(-100*day))
	w.start()
	w.settle()
	require.Equal(t, "shipped shipped shipped shipped", w.statuses())
	w.requireBalance("a", 4, 0)
	require.Equal(t, []string{"renew-a-4"}, w.timers())
}

func TestCanceledSubscriptionIsNotBilled(t *testing.T) {
	t.Parallel()
	w := newBilling(t)
	w.subscribe("already due", "succeeded", time.Now().Add(-day))
	w.subscribe("scheduled", "succeeded", time.Now().Add(day))
	due, err := outbox.EnqueueDue(t.Context(), w.pool, "", "renewals")
	require.NoError(t, err)
	require.Equal(t, 1, due)
	w.unsubscribe("already due")
	w.unsubscribe("scheduled")
	w.unsubscribe("scheduled")
	w.start()
	w.settle()
	require.Empty(t, w.statuses())
	require.Empty(t, w.timers())
}

func TestRevokedMandateEndsASubscription(t *testing.T) {
	t.Parallel()
	w := newBilling(t)
	w.subscribe("a", "revoked", time.Now())
	w.start()
	w.settle()
	for range maxTries {
		w.pass(betweenTries)
		w.settle()
	}
	require.Equal(t, "expired", w.statuses())
	require.Empty(t, w.timers())
}

func TestOnlyDeclinesEndASubscription(t *testing.T) {
	t.Parallel()
	w := newBilling(t)
	response := wrongKeys["no such customer"]
	w.stripe.locked(func() { w.stripe.wrongKey = &response })
	w.subscribe("a", "succeeded", time.Now())
	w.subscribe("b", "declined", time.Now())
	w.subscribe("c", "declined", time.Now())
	w.subscribe("d", "processing", time.Now())
	w.start()
	w.awaitFailures("4")
	w.pass(10 * day)
	w.awaitFailures("8") // each collect waits behind its charge
	require.Equal(t, "open open open open", w.statuses())

	w.stripe.locked(func() { w.stripe.wrongKey = nil })
	w.settle()
	require.Equal(t, "shipped open open pending", w.statuses())
	w.exec(`update subscriptions set card = 'succeeded' where id in ('c', 'd')`)
	w.stripe.decide("d", "requires_payment_method")
	for range 2 {
		w.pass(betweenTries)
		w.settle()
	}
	require.Equal(t, "shipped expired shipped shipped", w.statuses())
	w.stripe.locked(func() { assert.Len(t, w.stripe.list(intents, "b"), maxTries) })
	require.Equal(t, []string{"renew-a-1", "renew-c-1", "renew-d-1"}, w.timers())
	for _, customer := range []string{"a", "c", "d"} {
		w.requireBalance(customer, 1, 0)
	}
}
