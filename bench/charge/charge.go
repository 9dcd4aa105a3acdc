// Package charge has the same payment with ackafter, River and DBOS, for the table in docs/peers.md. Each version sends the
// charge in the caller's transaction, calls the provider with a stable key, retries an unknown outcome, and books a payment
// or a decline once. None of the three files counts the start of its library.
package charge

import (
	"context"
	"errors"
)

// Payment is the charge of a reserved order.
type Payment struct {
	Order, Card string
	Cents       int64
}

// ErrDeclined is the provider's final decision against a payment.
var ErrDeclined = errors.New("the card is declined")

// Provider charges a card once per key, and returns the ID of the charge or ErrDeclined.
type Provider func(ctx context.Context, key string, p Payment) (chargeID string, err error)

const (
	markPaid = `update orders set status = 'paid', charge_id = $2 where id = $1`
	reopen   = `update orders set status = 'open' where id = $1`
)
