package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stripe/stripe-go/v85"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// command is the body of every event of the destination "orders".
type command struct {
	Order string
	Card  string // to charge
	Paid  string // an intent that has succeeded, according to a webhook
	id    string // of the event; a request must set it, and a message handler gets a stable default
}

// send writes a command. Those of one order share a topic and key, so each waits for the one before.
func send(ctx context.Context, tx pgx.Tx, kind string, c command, notBefore time.Time) error {
	body, _ := json.Marshal(c) // strings always marshal
	return outbox.Write(ctx, tx, outbox.Event{
		ID:          c.id,
		Destination: "orders",
		Topic:       "orders",
		Key:         c.Order,
		Type:        kind,
		Body:        body,
		NotBefore:   notBefore,
	})
}

// decided handles a webhook. It only writes a command, because the webhook can arrive before charge has committed.
func decided(ctx context.Context, tx pgx.Tx, event struct {
	Data struct{ Object stripe.PaymentIntent }
}) error {
	intent := event.Data.Object
	c := command{Order: intent.Metadata["order"]}
	if c.Order == "" { // a payment of another application
		return nil
	}
	if intent.Status == stripe.PaymentIntentStatusSucceeded {
		c.Paid = intent.ID
	}
	return send(ctx, tx, "settle", c, time.Time{})
}

type shop struct {
	stripe *stripe.Client
	steps  *steps.Store
}

type order struct {
	customer, status, intent string
	cents                    int64
}

// load takes no lock, because the commands of an order run one at a time.
func load(ctx context.Context, tx pgx.Tx, id string) (o order, err error) {
	err = tx.QueryRow(ctx, `select customer, status, coalesce(intent, ''), cents from orders where id = $1`, id).
		Scan(&o.customer, &o.status, &o.intent, &o.cents)
	return o, err
}

func setStatus(ctx context.Context, tx pgx.Tx, id, status string) error {
	return inbox.ExecOne(ctx, tx, `update orders set status = $2 where id = $1`, id, status)
}

func (s shop) charge(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	if err != nil || o.status != "open" {
		return err
	}
	payment := Payment{Order: c.Order, Customer: o.customer, Card: c.Card, Cents: o.cents}
	intent, outcome := Charge(ctx, s.stripe, s.steps.FromContext(ctx), payment)
	return book(ctx, tx, c.Order, intent, outcome)
}

// book records the outcome of a payment. Any other error fails the command, which is then retried.
func book(ctx context.Context, tx pgx.Tx, id, intent string, outcome error) error {
	const update = `update orders set status = $2, intent = $3, declined = $4 where id = $1`
	switch {
	case outcome == nil:
		if err := inbox.ExecOne(ctx, tx, update, id, "paid", intent, nil); err != nil {
			return err
		}
		return send(ctx, tx, "ship", command{Order: id}, time.Time{})
	case errors.Is(outcome, ErrPending):
		if err := inbox.ExecOne(ctx, tx, update, id, "pending", intent, nil); err != nil {
			return err
		}
		return send(ctx, tx, "settle", command{Order: id}, inAnHour()) // in case no webhook arrives
	case errors.Is(outcome, steps.ErrRefused):
		return inbox.ExecOne(ctx, tx, update, id, "open", nil, outcome.Error()) // another card may follow
	}
	return outcome
}

// settle asks Stripe about a pending payment, because webhooks can be late or out of order.
func (s shop) settle(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	switch {
	case errors.Is(err, pgx.ErrNoRows): // an order of another environment
		return nil
	case err != nil:
		return err
	case c.Paid != "" && o.status == "open": // it was completed at Stripe, or a restore has lost its command
		o.intent = c.Paid
	case c.Paid != "" && c.Paid != o.intent:
		return consumer.Permanent(fmt.Errorf("%s has succeeded, but the order has expired or has another payment: "+
			"refund it, and discard this command", c.Paid))
	case o.status != "pending":
		return nil
	}
	return book(ctx, tx, c.Order, o.intent, Outcome(ctx, s.stripe, o.intent))
}

func ship(ctx context.Context, tx pgx.Tx, c command) error {
	_, err := tx.Exec(ctx, `with o as (update orders set status = 'shipped' where id = $1 and status = 'paid' returning id)
		insert into shipments select id from o`, c.Order)
	return err
}

func expire(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	switch {
	case err != nil:
		return err
	case o.status == "pending":
		return send(ctx, tx, "expire", c, inAnHour())
	case o.status == "open":
		return setStatus(ctx, tx, c.Order, "expired")
	}
	return nil
}

// refund is a step of its own. It cannot use steps.Undo, because the step "charge" belongs to another message.
func (s shop) refund(ctx context.Context, tx pgx.Tx, c command) error {
	o, err := load(ctx, tx, c.Order)
	if err != nil {
		return err
	}
	switch o.status {
	case "open", "expired", "refunded":
		return nil
	case "pending":
		return send(ctx, tx, "refund", c, inAnHour())
	}
	err = Refund(ctx, s.stripe, s.steps.FromContext(ctx), o.intent)
	if errors.Is(err, ErrDisputed) {
		return setStatus(ctx, tx, c.Order, "disputed")
	} else if err != nil {
		return err
	}
	return setStatus(ctx, tx, c.Order, "refunded")
}

func inAnHour() time.Time { return time.Now().Add(time.Hour) }
