package main

import (
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// startCheckout returns a shop with one customer, and the page that this customer has opened.
func startCheckout(t *testing.T) (*world, *customer, *mockSession) {
	w := newWorld(t)
	c := w.newCustomer(0)
	c.click("pay", noFault)
	require.Len(t, c.tabs, 1)
	return w, c, c.tabs[0]
}

func TestSecondCardOnTheSamePageIsBooked(t *testing.T) {
	t.Parallel()
	w, c, page := startCheckout(t)
	c.try(page, declinedCard)
	w.deliver(newEvent("payment_intent.payment_failed", jsonObject{"id": "pi_" + page.id})) // an endpoint may get all events
	w.passAnHour()
	c.click("pay", noFault)
	require.Len(t, c.tabs, 1, "the first page can still pay, so there must be no other")

	c.try(page, goodCard)
	c.deliverWebhooks(1)
	w.drain()

	require.Equal(t, []string{page.id}, w.texts(`select session from payments`))
	require.Empty(t, w.failures())
	c.audit()
}

func TestFailedShipmentKeepsItsPayment(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(`alter table shipments add constraint sold_out check (false)`)
	patient := w.newCustomer(0)
	refunded := w.newCustomer(1)
	for _, c := range []*customer{patient, refunded} {
		c.click("pay", noFault)
		c.try(c.tabs[0], goodCard)
		require.Equal(t, orderPaid, c.returnToShop())
	}
	poll.Until(t, "both shipments to fail", func() bool { return len(w.failures()) == 2 })
	require.Len(t, w.texts(`select session from payments`), 2)

	w.exec(`update orders set status = 'canceled' where id = $1`, refunded.order) // as README.md says for a refund
	w.exec(`alter table shipments drop constraint sold_out`)
	w.drain()

	require.Equal(t, []string{patient.order}, w.texts(`select order_id from shipments`))
	require.Empty(t, w.failures())
}

func TestPollDoesNotCallStripe(t *testing.T) {
	t.Parallel()
	w, c, _ := startCheckout(t)
	before := w.stripe.requests.Load()

	o, _ := w.request(http.MethodGet, "/orders/"+c.order)

	require.Equal(t, orderView{ID: c.order, Cents: standardPrice, Status: orderPending}, o)
	require.Equal(t, before, w.stripe.requests.Load())
}

func TestShopWorksWhileStripeHangs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	customers := make([]*customer, 20) // more than the pool has connections
	for n := range customers {
		customers[n] = w.newCustomer(n)
	}
	var clicks sync.WaitGroup
	defer clicks.Wait()

	w.stripe.locked(func() {
		for _, c := range customers {
			clicks.Go(func() {
				o, _ := w.request(http.MethodPost, "/orders/"+c.order+"/pay")
				c.expect(o.Page != "", "a waiting click has got no page after Stripe recovered")
			})
		}
		poll.Until(t, "the clicks to reach Stripe", func() bool { return w.stripe.requests.Load() >= maxStripeRequests })
		for _, c := range customers {
			o, _ := w.request(http.MethodGet, "/orders/"+c.order)
			require.Equal(t, orderOpen, o.Status)
		}
		_, placed := w.request(http.MethodPost, "/orders")
		require.True(t, placed)
		require.EqualValues(t, maxStripeRequests, w.stripe.requests.Load())
	})
}

func TestOrderThatIsBookedAgainAfterARestoreKeepsItsEventID(t *testing.T) {
	t.Parallel()
	w, c, page := startCheckout(t)
	c.try(page, goodCard)
	c.returnToShop()
	w.drain()
	before := w.texts(shipCommands)
	require.Len(t, before, 1)

	w.exec(`update orders set status = 'pending'; delete from payments; delete from shipments; delete from ackafter.processed_messages`)
	c.deliverWebhooks(1) // this time, the webhook books the payment
	w.drain()

	require.Equal(t, before, w.texts(shipCommands))
	c.audit()
}

func TestPaymentOfAnOrderThatWasCanceledInSQLIsReported(t *testing.T) {
	t.Parallel()
	w, c, page := startCheckout(t)
	w.exec(`update orders set status = 'canceled'`)
	c.try(page, goodCard)
	c.deliverWebhooks(1)
	w.drain()

	failures := w.failures()
	require.Len(t, failures, 1)
	require.Contains(t, failures[0], page.id)
	require.Empty(t, w.texts(`select order_id from shipments`))
}

func TestExpressAddsItsFeeToAnyPriceOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.newCustomer(0)
	w.exec(`update orders set cents = 2500`)
	for range 2 {
		o, _ := w.request(http.MethodPost, "/orders/"+c.order+"/express")
		require.EqualValues(t, 2500+expressFee, o.Cents)
	}
}
