package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/outbox"
)

// renewal is the timer of one period. Period 0 begins when the subscription starts.
type renewal struct {
	Subscription string
	Period       int
}

// id contains the period, because a subscriber handles an ID only once.
func (r renewal) id() string { return fmt.Sprintf("renew-%s-%d", r.Subscription, r.Period) }

// schedule writes the timer r. Call it with period 0 in the transaction that inserts the subscription.
//
// Due times count from the start, so they do not drift: a subscription of 31 January renews on the last
// day of February, and then on 31 March. time.Time.AddDate would overflow into March instead.
func schedule(ctx context.Context, tx pgx.Tx, r renewal) error {
	var due time.Time
	err := tx.QueryRow(ctx, `update subscriptions set next_period = $2 where id = $1
		returning (started at time zone 'UTC' + $2::int * interval '1 month') at time zone 'UTC'`, r.Subscription, r.Period).Scan(&due)
	if err != nil {
		return err
	}
	body, _ := json.Marshal(r) // strings and numbers always marshal
	return outbox.Write(ctx, tx, outbox.Event{
		ID:          r.id(),
		Destination: "renewals",
		Topic:       "renewals",
		Key:         r.Subscription,
		Body:        body,
		NotBefore:   due,
	})
}

// renew handles a timer. It checks active, because outbox.Cancel misses a timer that has just become due.
func renew(ctx context.Context, tx pgx.Tx, r renewal) error {
	var active bool
	err := tx.QueryRow(ctx, `select active from subscriptions where id = $1 for update`, r.Subscription).Scan(&active)
	if err != nil || !active {
		return err
	}
	if err := bill(ctx, tx, r); err != nil {
		return err
	}
	return schedule(ctx, tx, renewal{r.Subscription, r.Period + 1})
}

// unsubscribe ends the series.
func unsubscribe(ctx context.Context, tx pgx.Tx, subscription string) error {
	next := renewal{Subscription: subscription}
	err := tx.QueryRow(ctx, `update subscriptions set active = false where id = $1 and active returning next_period`, subscription).Scan(&next.Period)
	if errors.Is(err, pgx.ErrNoRows) { // it has ended before
		return nil
	} else if err != nil {
		return err
	}
	_, err = outbox.Cancel(ctx, tx, next.id())
	return err
}
