package main

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/inbox"
)

const (
	maxTries     = 3
	betweenTries = 3 * 24 * time.Hour
)

// bill places the order of one period.
func bill(ctx context.Context, tx pgx.Tx, r renewal) error {
	err := inbox.ExecOne(ctx, tx, `insert into orders (id, customer, cents, status)
		select $1, customer, cents, 'open' from subscriptions where id = $2`, r.id(), r.Subscription)
	if err != nil {
		return err
	}
	err = inbox.ExecOne(ctx, tx, `insert into invoices (order_id, subscription) values ($1, $2)`, r.id(), r.Subscription)
	if err != nil {
		return err
	}
	return send(ctx, tx, "collect", command{Order: r.id()}, time.Time{})
}

// collect waits behind the order's last charge, so an order that is still open has been declined.
func collect(ctx context.Context, tx pgx.Tx, c command) error {
	var status, subscription, card string
	var tries int
	err := tx.QueryRow(ctx, `select o.status, s.id, s.card, i.tries from orders o join invoices i on i.order_id = o.id
		join subscriptions s on s.id = i.subscription where o.id = $1`, c.Order).Scan(&status, &subscription, &card, &tries)
	switch {
	case err != nil:
		return err
	case status == "pending": // it may still fail
		return send(ctx, tx, "collect", c, time.Now().Add(betweenTries))
	case status != "open":
		return nil
	case tries >= maxTries:
		if err := setStatus(ctx, tx, c.Order, "expired"); err != nil {
			return err
		}
		return unsubscribe(ctx, tx, subscription)
	}
	if err := inbox.ExecOne(ctx, tx, `update invoices set tries = tries + 1 where order_id = $1`, c.Order); err != nil {
		return err
	}
	if err := send(ctx, tx, "charge", command{Order: c.Order, Card: card}, time.Time{}); err != nil {
		return err
	}
	return send(ctx, tx, "collect", c, time.Now().Add(betweenTries))
}
