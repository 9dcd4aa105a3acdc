package main

import (
	"crypto/rand"
	"encoding/json"
)

// mockSession is a Checkout Session as Stripe stores it. It shares no code with the shop, and follows these pages:
//   - https://docs.stripe.com/api/checkout/sessions/object: only an open session has a URL.
//   - https://docs.stripe.com/api/checkout/sessions/expire: only an open session expires, and it then cannot be completed.
//   - https://docs.stripe.com/upgrades#2022-08-01: the customer's first attempt creates the PaymentIntent.
//   - https://docs.stripe.com/payments/paymentintents/lifecycle: a failed attempt leads to requires_payment_method.
//   - https://docs.stripe.com/payments/konbini/accept-a-payment: a delayed payment completes the session before its outcome.
//
// The mock assumes that a session can also expire during 3-D Secure, and that this cancels its intent.
type mockSession struct {
	id      string // also the URL of its page
	shop    string // empty for a payment link
	account *account
	cents   int64
	status  string
	intent  string // the status of the PaymentIntent, if it exists
}

// A transition is something that a customer, a bank or time does to a session.
type transition struct {
	name                   string
	fromStatus, fromIntent string // an empty fromIntent matches any
	toStatus, toIntent     string
	event                  string // the webhook, if any
}

var (
	goodCard        = transition{"a good card", "open", "", "complete", "succeeded", "completed"}
	declinedCard    = transition{"a declined card", "open", "", "open", "requires_payment_method", ""}
	challenge       = transition{"3-D Secure begins", "open", "", "open", "requires_action", ""}
	challengePasses = transition{"3-D Secure passes", "open", "requires_action", "complete", "succeeded", "completed"}
	challengeFails  = transition{"3-D Secure fails", "open", "requires_action", "open", "requires_payment_method", ""}
	debit           = transition{"a bank debit", "open", "", "complete", "processing", "completed"}
	debitSucceeds   = transition{"the debit succeeds", "complete", "processing", "complete", "succeeded", "async_payment_succeeded"}
	debitFails      = transition{"the debit fails", "complete", "processing", "complete", "requires_payment_method", "async_payment_failed"}
	voucher         = transition{"a voucher", "open", "", "complete", "requires_action", "completed"}
	voucherIsPaid   = transition{"the voucher is paid", "complete", "requires_action", "complete", "succeeded", "async_payment_succeeded"}
	voucherLapses   = transition{"the voucher lapses", "complete", "requires_action", "complete", "requires_payment_method", "async_payment_failed"}
	expiry          = transition{"the page expires", "open", "", "expired", "canceled", "expired"}

	allTransitions = []transition{
		goodCard, declinedCard, challenge, challengePasses, challengeFails,
		debit, debitSucceeds, debitFails, voucher, voucherIsPaid, voucherLapses, expiry,
	}
)

// apply makes a transition if the session's state allows it, and reports whether it did.
func (s *mockSession) apply(t transition) bool {
	if s.status != t.fromStatus || (t.fromIntent != "" && s.intent != t.fromIntent) {
		return false
	}
	s.status = t.toStatus
	if s.intent != "" || t != expiry { // expiring creates no intent
		s.intent = t.toIntent
	}
	if t.event != "" {
		s.account.events = append(s.account.events, newEvent("checkout.session."+t.event, s.object("")))
	}
	return true
}

// hasPayment reports whether the customer's money has arrived, or is on its way.
func (s *mockSession) hasPayment() bool {
	return s.status == "complete" && s.intent != "requires_payment_method"
}

type jsonObject = map[string]any

// object returns the session as the API shows it, with the field expand expanded.
func (s *mockSession) object(expand string) jsonObject {
	o := jsonObject{"id": s.id, "object": "checkout.session", "status": s.status, "payment_status": "unpaid", "amount_total": s.cents}
	if s.shop == "" { // the visitor of a payment link can choose its reference
		o["client_reference_id"] = s.account.order
	} else {
		o["metadata"] = jsonObject{"shop": s.shop, "order": s.account.order}
	}
	if s.status == "open" {
		o["url"] = s.id
	}
	if s.intent == "succeeded" {
		o["payment_status"] = "paid"
	}
	switch {
	case s.intent == "":
		o["payment_intent"] = nil
	case expand == "payment_intent":
		o["payment_intent"] = jsonObject{"id": "pi_" + s.id, "status": s.intent}
	default:
		o["payment_intent"] = "pi_" + s.id
	}
	return o
}

// newEvent returns the body of a webhook.
func newEvent(kind string, o jsonObject) []byte {
	body, _ := json.Marshal(jsonObject{"id": "evt_" + rand.Text(), "object": "event", "type": kind, "data": jsonObject{"object": o}})
	return body
}
