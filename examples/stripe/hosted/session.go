package main

import (
	"context"
	"fmt"

	"github.com/stripe/stripe-go/v85"
)

// A session is a Checkout Session: a page at Stripe, and the payment that the customer makes there.
type session struct {
	id     string
	state  sessionState
	page   string // the page's URL, while the session is payable
	cents  int64
	intent string // the ID of its PaymentIntent, once the customer has tried to pay
}

// sessionState says whether a session has taken money, or still can. A session starts as payable, may then be
// processing, and ends as paid or failed.
type sessionState string

const (
	// The page takes a payment. It still does after a decline, because the customer can enter another card.
	sessionPayable sessionState = "payable"
	// The page is closed, and the money may still arrive. A bank debit or a voucher takes days.
	sessionProcessing sessionState = "processing"
	// The money has arrived, or none was due.
	sessionPaid sessionState = "paid"
	// No money will arrive, because the page has expired or its delayed payment has failed.
	sessionFailed sessionState = "failed"
)

// stateOf classifies a session whose PaymentIntent is expanded. Stripe's own status is not enough: a session is
// "complete" and "unpaid" both while its bank debit is processing, and after that has failed.
func stateOf(cs *stripe.CheckoutSession) sessionState {
	switch {
	case cs.Status == stripe.CheckoutSessionStatusOpen:
		return sessionPayable
	case cs.PaymentIntent != nil: // Stripe creates it when the customer first tries to pay
		return stateOfPayment(cs.PaymentIntent)
	case cs.Status == stripe.CheckoutSessionStatusExpired:
		return sessionFailed
	case cs.PaymentStatus == stripe.CheckoutSessionPaymentStatusPaid,
		cs.PaymentStatus == stripe.CheckoutSessionPaymentStatusNoPaymentRequired: // a free order has no intent
		return sessionPaid
	default:
		return sessionProcessing
	}
}

// stateOfPayment returns the state of a session whose page is closed.
func stateOfPayment(intent *stripe.PaymentIntent) sessionState {
	switch intent.Status {
	case stripe.PaymentIntentStatusSucceeded:
		return sessionPaid
	case stripe.PaymentIntentStatusRequiresPaymentMethod, stripe.PaymentIntentStatusCanceled:
		return sessionFailed
	default: // waiting is also safe for a status that this code does not know
		return sessionProcessing
	}
}

func sessionOf(cs *stripe.CheckoutSession) session {
	s := session{id: cs.ID, state: stateOf(cs), page: cs.URL, cents: cs.AmountTotal}
	if cs.PaymentIntent != nil {
		s.intent = cs.PaymentIntent.ID
	}
	return s
}

// createSession returns a new, payable session for the order's price.
func createSession(ctx context.Context, sc *stripe.Client, shopURL string, o *order) (session, error) {
	cs, err := sc.V1CheckoutSessions.Create(ctx, &stripe.CheckoutSessionCreateParams{
		Mode:       stripe.String(stripe.CheckoutSessionModePayment),
		SuccessURL: stripe.String(shopURL + "/orders/" + o.id + "/return"),
		Metadata:   map[string]string{"shop": shopURL, "order": o.id},
		LineItems: []*stripe.CheckoutSessionCreateLineItemParams{{
			Quantity: stripe.Int64(1),
			PriceData: &stripe.CheckoutSessionCreateLineItemPriceDataParams{
				Currency:    stripe.String(stripe.CurrencyEUR),
				UnitAmount:  stripe.Int64(o.cents),
				ProductData: &stripe.CheckoutSessionCreateLineItemPriceDataProductDataParams{Name: stripe.String("Your order")},
			},
		}},
	})
	if err != nil {
		return session{}, fmt.Errorf("create a session for the order %s: %w", o.id, err)
	}
	return sessionOf(cs), nil
}

// readSession returns the current state of a session.
func readSession(ctx context.Context, sc *stripe.Client, id string) (session, error) {
	params := &stripe.CheckoutSessionRetrieveParams{}
	params.AddExpand("payment_intent")
	cs, err := sc.V1CheckoutSessions.Retrieve(ctx, id, params)
	if err != nil {
		return session{}, fmt.Errorf("read the session %s: %w", id, err)
	}
	return sessionOf(cs), nil
}

// expireSession closes a session's page, and returns the resulting state. That is not always sessionFailed,
// because the customer may have paid first.
func expireSession(ctx context.Context, sc *stripe.Client, id string) (session, error) {
	// Stripe also returns an error if the page is already closed, so only another read shows the result.
	_, expireErr := sc.V1CheckoutSessions.Expire(ctx, id, nil)
	current, err := readSession(ctx, sc, id)
	if err != nil {
		return session{}, err
	}
	if current.state == sessionPayable && expireErr != nil {
		return session{}, fmt.Errorf("expire the session %s: %w", id, expireErr)
	}
	return current, nil
}
