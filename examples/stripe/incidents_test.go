package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/migrations"
)

const day = 24 * time.Hour

func startCheckout(t *testing.T) *world {
	w := newWorld(t.Context(), t)
	w.start()
	return w
}

// call sends a customer's request, and returns the order's ID.
func (w *world) call(customer, path, key string) (order string) {
	response, _ := w.post(w.t.Context(), path, http.Header{"X-Customer": {customer}, "Idempotency-Key": {key}}, nil)
	require.NoError(w.t, json.Unmarshal(response, &order))
	return order
}

// buy places an order and asks to pay it.
func (w *world) buy(customer, card string) (order string) {
	order = w.call(customer, "/orders", "place")
	return w.call(customer, "/orders/"+order+"/pay?card="+card, "pay")
}

func (w *world) webhook(intent object) {
	w.unsent.Add(1)
	w.notify(w.t.Context(), intent)
}

// statuses returns those of all orders, by customer and then by ID.
func (w *world) statuses() string {
	return strings.Join(w.strings(`select status from orders order by customer, id`), " ")
}

// pass lets time pass for timers and steps.
func (w *world) pass(d time.Duration) {
	w.exec(`update ackafter.steps set started_at = started_at - $1::interval, busy_until = busy_until - $1::interval,
	finished_at = finished_at - $1::interval`, d)
	w.exec(`update ackafter.outbox_scheduled set not_before = not_before - $1::interval`, d)
}

// awaitFailures waits until n commands have been set aside, and no other is left.
func (w *world) awaitFailures(n string) {
	poll.Equal(w.t, "the failed commands", n+" 0", func() string {
		return w.strings(`select (select count(*) from ackafter.failed_messages) || ' ' || (select count(*) from ackafter.outbox)`)[0]
	})
}

// paymentFindings returns the findings of status that concern failed messages and steps.
func (w *world) paymentFindings() map[status.Code]status.Level {
	s, err := status.Read(w.t.Context(), w.pool, migrations.DefaultSchema)
	require.NoError(w.t, err)
	found := map[status.Code]status.Level{}
	for _, f := range s.Findings {
		switch f.Code {
		case status.Retrying, status.RequiresAction, status.KeyPostponed, status.OpenSteps, status.Orphans:
			found[f.Code] = f.Level
		}
	}
	return found
}

func (w *world) requireBalance(customer string, charges, returned int) {
	w.t.Helper()
	gotCharges, gotReturned := w.stripe.balance(customer)
	require.Equal(w.t, []int{charges, returned}, []int{gotCharges, gotReturned}, "charges and refunds of %s", customer)
}

func TestRequestsNeedTheOrdersCustomerAndACard(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	order := "/orders/" + w.call("cus_1", "/orders", "place")
	owner := client{shopURL: "http://" + w.listener.Addr().String(), customer: "cus_1"}
	stranger := client{shopURL: owner.shopURL, customer: "cus_2"}

	_, err := call[string](t.Context(), stranger, http.MethodPost, order+"/refund", "refund")
	require.ErrorContains(t, err, "404 Not Found")
	_, err = call[orderState](t.Context(), stranger, http.MethodGet, order, "")
	require.ErrorContains(t, err, "404 Not Found")
	_, err = call[string](t.Context(), owner, http.MethodPost, order+"/pay", "no card")
	require.ErrorContains(t, err, "400 Bad Request")
}

func TestWrongKeyDeclinesAndExpiresNothing(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	response := wrongKeys["no such customer"]
	w.stripe.locked(func() { w.stripe.wrongKey = &response })
	w.buy("cus_1", "succeeded")
	w.awaitFailures("1")
	w.pass(2 * time.Hour)
	w.awaitFailures("2") // expire waits behind charge
	require.Equal(t, "charging", w.statuses())
	require.Empty(t, w.strings(`select declined from orders where declined is not null`))
	require.Equal(t, status.Warning, w.paymentFindings()[status.OpenSteps])

	w.stripe.locked(func() { w.stripe.wrongKey = nil })
	w.settle()
	require.Equal(t, "shipped", w.statuses())
	w.requireBalance("cus_1", 1, 0)
	require.Empty(t, w.paymentFindings())
}

func TestPaymentIsPendingForThreeDays(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	w.buy("1 succeeds", "processing")
	w.buy("2 fails", "processing")
	w.buy("3 gets no webhook", "processing")
	order := w.buy("4 wants a refund", "processing")
	w.call("4 wants a refund", "/orders/"+order+"/refund", "refund")
	w.call("4 wants a refund", "/orders/"+order+"/refund", "second click")
	w.settle()
	w.call("4 wants a refund", "/orders/"+order+"/pay?card=succeeded", "second card")
	for range 3 {
		w.pass(day)
		w.settle()
		require.Equal(t, "pending pending pending pending", w.statuses())
		require.Empty(t, w.paymentFindings())
	}

	w.webhook(w.stripe.decide("1 succeeds", "succeeded"))
	w.webhook(w.stripe.decide("2 fails", "requires_payment_method"))
	w.stripe.decide("3 gets no webhook", "succeeded")
	w.webhook(w.stripe.decide("4 wants a refund", "succeeded"))
	w.settle()
	require.Equal(t, "shipped open pending shipped", w.statuses())
	w.pass(time.Hour)
	w.settle()
	require.Equal(t, "shipped expired shipped refunded", w.statuses())
	w.requireBalance("1 succeeds", 1, 0)
	w.requireBalance("2 fails", 0, 0)
	w.requireBalance("3 gets no webhook", 1, 0)
	w.requireBalance("4 wants a refund", 1, 1)
	require.Empty(t, w.paymentFindings())
}

func TestRefundOfADisputedPaymentBlocksNothing(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	order := w.buy("cus_1", "succeeded")
	w.stripe.locked(func() { w.stripe.dispute = "charge_disputed" })
	w.call("cus_1", "/orders/"+order+"/refund", "during the dispute")
	w.settle()
	w.pass(day)
	w.settle()
	require.Equal(t, "disputed", w.statuses())
	w.requireBalance("cus_1", 1, 0)
	require.Empty(t, w.paymentFindings())

	w.stripe.locked(func() { w.stripe.dispute = "" })
	w.call("cus_1", "/orders/"+order+"/refund", "after the dispute")
	w.settle()
	require.Equal(t, "refunded", w.statuses())
	w.requireBalance("cus_1", 1, 1)
}

func TestRequestThatIsRepeatedAfterARestoreChargesOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t.Context(), t)
	w.stripe.locked(func() { w.stripe.onEffect = nil }) // no webhooks
	process := w.start()
	order := w.buy("cus_1", "succeeded")
	w.settle()
	process.Kill()
	w.exec(`truncate orders, shipments, ackafter.outbox_scheduled, ackafter.processed_messages, ackafter.steps, ackafter.api_idempotency cascade`)
	w.start()

	require.Equal(t, order, w.buy("cus_1", "succeeded"))
	w.settle()

	require.Equal(t, "shipped", w.statuses())
	w.requireBalance("cus_1", 1, 0)
}

// A customer can authenticate a declined payment at Stripe, which then succeeds.
func TestPaymentThatIsCompletedAtStripeIsBookedUnlessTheOrderHasExpired(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	w.buy("1 in time", "declined")
	w.buy("2 too late", "declined")
	w.settle()
	w.webhook(w.stripe.decide("1 in time", "succeeded"))
	w.settle()
	w.pass(2 * time.Hour)
	w.settle()
	require.Equal(t, "shipped expired", w.statuses())

	w.webhook(w.stripe.decide("2 too late", "succeeded"))
	w.awaitFailures("1")
	require.Contains(t, w.strings(`select error from ackafter.failed_messages`)[0], "refund it")
}

// Stripe can complete a charge for which it has responded with 500, even after an operator has let the order be charged again.
func TestSecondPaymentOfAnOrderIsReported(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	order := w.buy("cus_1", "succeeded")
	w.settle()
	w.webhook(object{ID: "pi_late", Status: "succeeded", Metadata: map[string]string{"order": order}})
	w.awaitFailures("1")
	require.Contains(t, w.strings(`select error from ackafter.failed_messages`)[0], "pi_late")
	require.Equal(t, status.Warning, w.paymentFindings()[status.RequiresAction])

	failed, err := failures.New(w.pool, failures.Config{})
	require.NoError(t, err)
	require.NoError(t, failed.Discard(t.Context(), "orders", w.strings(`select message_id from ackafter.failed_messages`)[0], "refunded"))
	w.settle()
	require.Equal(t, "shipped", w.statuses())
}
