package main

import (
	"net/http"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
)

const (
	backUp  = `create table backup as table orders`
	restore = `delete from orders; insert into orders table backup; delete from payments; delete from shipments;
		delete from ackafter.processed_messages; delete from ackafter.outbox_scheduled`
	shipCommands = `select message_id from ackafter.processed_messages where subscriber_id = 'shipments'`
)

func TestRestoreRefundsOnlySecondPaymentsAndThoseOfUnshippedOrders(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	unchanged := w.newCustomer(0)
	repriced := w.newCustomer(1)
	canceled := w.newCustomer(2)
	returning := w.newCustomer(3)
	late := w.newCustomer(4)
	paysAgain := w.newCustomer(5)
	w.exec(backUp)

	missing := w.newCustomer(6)
	repriced.click("express", noFault)
	shipped := []*customer{unchanged, repriced, canceled, returning, missing}
	for _, c := range append(shipped, paysAgain) {
		c.click("pay", noFault)
		c.try(c.tabs[0], goodCard)
		c.returnToShop()
	}
	late.click("express", noFault)
	late.click("pay", noFault)
	w.drain()
	warehouse := w.texts(`select order_id from shipments`)
	commands := w.texts(shipCommands)

	w.exec(restore)
	w.request(http.MethodPost, "/orders/"+canceled.order+"/cancel") // as a job does with an abandoned order
	returning.click("pay", noFault)
	late.try(late.tabs[0], goodCard)
	paysAgain.click("pay", noFault)
	paysAgain.try(paysAgain.tabs[1], goodCard)
	for _, c := range append(shipped, late, paysAgain) {
		c.deliverWebhooks(1)
	}

	require.ElementsMatch(t, []string{late.tabs[0].id, paysAgain.tabs[0].id}, w.recoverPayments(warehouse), "the refunded sessions")
	require.Equal(t, []string{paysAgain.tabs[1].id}, w.texts(`select session from payments where order_id = $1`, paysAgain.order))
	require.Subset(t, append(commands, "ship-"+paysAgain.tabs[1].id), w.texts(shipCommands), "a recovered shipment keeps its ID")
	require.Equal(t, orderOpen, late.returnToShop(), "a payment of another price must not be booked")
	for _, c := range shipped {
		c.audit()
	}

	returning.try(returning.tabs[1], goodCard) // the page that the repair has replaced
	returning.deliverWebhooks(1)
	require.Equal(t, []string{returning.tabs[1].id}, w.recoverPayments(warehouse), "the refunded sessions")
}

// recoverPayments follows "After a restore" in README.md, and returns the sessions to refund. warehouse has the
// orders that shipped before the restore.
func (w *world) recoverPayments(warehouse []string) (refunds []string) {
	t := w.t
	report := regexp.MustCompile(`(cs_\w+) has paid (\d+) cents.* if the order (\w+)`)
	failed, err := failures.New(w.pool, failures.Config{})
	require.NoError(t, err)

	w.drain()
	for _, id := range w.texts(`select message_id from ackafter.failed_messages`) {
		values := report.FindStringSubmatch(w.texts(`select error from ackafter.failed_messages where message_id = $1`, id)[0])
		require.NotNil(t, values)
		session, cents, order := values[1], values[2], values[3]
		inWarehouse := slices.Contains(warehouse, order)
		if w.keepPayment(session, order, cents, inWarehouse) {
			require.True(t, w.keepPayment(session, order, cents, inWarehouse), "repeating the steps must not refund a booked payment")
		} else {
			refunds = append(refunds, session)
		}
		require.NoError(t, failed.Discard(t.Context(), "stripe", id, "restore"))
	}
	w.drain()
	require.Empty(t, w.failures())
	return refunds
}

// keepPayment follows steps 2 to 5. It returns false if they say to refund the payment.
func (w *world) keepPayment(session, order, cents string, inWarehouse bool) bool {
	ifUnchanged := findInREADME(w.t, "(?s)Look up the order in `payments`.*?```sql\n(.*?)```")[0]
	ifShipped := findInREADME(w.t, "(?s)ask your warehouse, once.*?```sql\n(.*?)```")[0]
	if booked := w.texts(`select session from payments where order_id = $1`, order); len(booked) > 0 {
		return slices.Contains(booked, session)
	}
	updated, err := w.pool.Exec(w.t.Context(), ifUnchanged, session, order, cents)
	require.NoError(w.t, err)
	if updated.RowsAffected() == 0 {
		if !inWarehouse {
			return false
		}
		w.exec(ifShipped, session, order, cents)
	}
	w.request(http.MethodGet, "/orders/"+order+"/return")
	return true
}
