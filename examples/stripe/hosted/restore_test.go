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

func TestRestoreRefundsOnlyThePaymentsThatHaveNotShipped(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	unchanged := w.newCustomer(0)
	repriced := w.newCustomer(1)
	canceled := w.newCustomer(2)
	returning := w.newCustomer(3)
	late := w.newCustomer(4)
	w.exec(backUp)

	missing := w.newCustomer(5)
	repriced.click("express", noFault)
	shipped := []*customer{unchanged, repriced, canceled, returning, missing}
	for _, c := range shipped {
		c.click("pay", noFault)
		c.try(c.tabs[0], goodCard)
		c.returnToShop()
	}
	late.click("express", noFault)
	late.click("pay", noFault)
	w.drain()
	warehouse := w.texts(shipCommands)
	require.Len(t, warehouse, len(shipped))

	w.exec(restore)
	w.request(http.MethodPost, "/orders/"+canceled.order+"/cancel") // as a job does with an abandoned order
	returning.click("pay", noFault)
	late.try(late.tabs[0], goodCard)
	for _, c := range append(shipped, late) {
		c.deliverWebhooks(1)
	}

	require.Equal(t, []string{late.tabs[0].id}, w.recoverPayments(warehouse), "the refunded sessions")
	require.ElementsMatch(t, warehouse, w.texts(shipCommands), "the warehouse must be able to deduplicate every shipment")
	require.Equal(t, orderOpen, late.returnToShop(), "a payment of another price must not be booked")
	for _, c := range shipped {
		c.audit()
	}

	returning.try(returning.tabs[1], goodCard) // the page that the repair has replaced
	returning.deliverWebhooks(1)
	require.Equal(t, []string{returning.tabs[1].id}, w.recoverPayments(warehouse), "the refunded sessions")
}

// recoverPayments follows "After a restore" in README.md, and returns the sessions to refund. warehouse has the IDs of
// the commands that shipped an order before the restore.
func (w *world) recoverPayments(warehouse []string) (refunds []string) {
	t := w.t
	ifUnchanged := findInREADME(t, "(?s)```sql\n(.*?)```")[0]
	ifShipped := findInREADME(t, "(?s)If your warehouse has received.*?```sql\n(.*?)```\\s+If not, refund")[0]
	report := regexp.MustCompile(`(cs_\w+) has paid (\d+) cents.* for the order (\w+)`)
	failed, err := failures.New(w.pool, failures.Config{})
	require.NoError(t, err)

	w.drain()
	for _, id := range w.texts(`select message_id from ackafter.failed_messages`) {
		values := report.FindStringSubmatch(w.texts(`select error from ackafter.failed_messages where message_id = $1`, id)[0])
		require.NotNil(t, values)
		session, cents, order := values[1], values[2], values[3]
		updated, err := w.pool.Exec(t.Context(), ifUnchanged, session, order, cents)
		require.NoError(t, err)
		switch {
		case updated.RowsAffected() == 1:
			w.request(http.MethodGet, "/orders/"+order+"/return")
		case slices.Contains(warehouse, "ship-"+session):
			for range 2 { // an operator who repeats the steps must not book the payment twice
				w.exec(ifShipped, session, order, cents)
				w.request(http.MethodGet, "/orders/"+order+"/return")
			}
		default:
			refunds = append(refunds, session)
		}
		require.NoError(t, failed.Discard(t.Context(), "stripe", id, "restore"))
	}
	w.drain()
	require.Empty(t, w.failures())
	return refunds
}
