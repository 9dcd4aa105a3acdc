package main

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/inbox"
)

type orderStatus string

const (
	orderOpen     orderStatus = "open"     // It has no session. Only an open order can change.
	orderPending  orderStatus = "pending"  // Its session was payable or processing when the shop last read it.
	orderPaid     orderStatus = "paid"     // Its payment is booked, and its shipment is requested.
	orderCanceled orderStatus = "canceled" // It takes no payment, and is not shipped.
)

type order struct {
	id      string
	cents   int64
	express bool
	status  orderStatus
	session session // Only its ID is stored. For a pending order, shop.load reads the rest from Stripe.
}

// A selector is an SQL condition that finds one order.
type selector string

const (
	byID      selector = "id = $1"
	bySession selector = "session = $1"
)

// lock reads an order, and locks it until tx ends. Without the lock, each click of a double click would
// create a page. The error is pgx.ErrNoRows if no order matches.
func lock(ctx context.Context, tx pgx.Tx, by selector, value string) (order, error) {
	query := `update orders set status = status where ` + string(by) + ` returning id, cents, express, status, coalesce(session, '')`
	var o order
	err := tx.QueryRow(ctx, query, value).Scan(&o.id, &o.cents, &o.express, &o.status, &o.session.id)
	return o, err
}

// save stores an order that tx has locked.
func save(ctx context.Context, tx pgx.Tx, o *order) error {
	const update = `update orders set cents = $2, express = $3, status = $4, session = nullif($5, '') where id = $1`
	return inbox.ExecOne(ctx, tx, update, o.id, o.cents, o.express, o.status, o.session.id)
}
