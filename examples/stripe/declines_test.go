package main

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// show returns an order as its customer sees it.
func (w *world) show(customer, order string) orderState {
	c := client{shopURL: "http://" + w.listener.Addr().String(), customer: customer}
	state, err := call[orderState](w.t.Context(), c, http.MethodGet, "/orders/"+order, "")
	require.NoError(w.t, err)
	return state
}

func TestSecondCardDoesNotShowTheDeclineOfTheFirst(t *testing.T) {
	t.Parallel()
	w := startCheckout(t)
	order := w.buy("cus_1", "declined")
	w.settle()
	w.buy("cus_1", "declined")
	require.NotEmpty(t, w.show("cus_1", order).Declined, "a repeated request charges nothing, so it should keep the decline")

	w.stripe.locked(func() { // Stripe has not responded yet
		w.call("cus_1", "/orders/"+order+"/pay?card=succeeded", "second card")
		require.Empty(t, w.show("cus_1", order).Declined)
		w.call("cus_1", "/orders/"+order+"/pay?card=declined", "third card")
	})

	w.settle()
	require.Equal(t, orderState{Status: "shipped"}, w.show("cus_1", order))
	w.requireBalance("cus_1", 1, 0)
}

func TestCustomersReadNoInternalErrors(t *testing.T) {
	t.Parallel()
	const general = "Your payment has failed. Try another payment method."
	messages := map[string]string{ // by card, which also names its customer
		"declined":   "the payment has failed", // the mock's card error
		"blocked":    general,
		"detached":   general,
		"canceled":   general,
		"processing": general,
	}
	w := startCheckout(t)
	orders := map[string]string{}
	for card := range messages {
		orders[card] = w.buy(card, card)
	}
	w.settle()
	debit := w.stripe.decide("processing", "requires_payment_method")
	w.webhook(debit)
	w.settle()

	for card, message := range messages {
		assert.Equal(t, orderState{Status: "open", Declined: message}, w.show(card, orders[card]), card)
	}
	assert.Contains(t, w.strings(`select declined from orders where customer = 'processing'`)[0], debit.ID, "the staff should see the cause")
}
