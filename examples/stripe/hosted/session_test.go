package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stripe/stripe-go/v85"
)

func TestStateOfASession(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		status  stripe.CheckoutSessionStatus
		payment stripe.CheckoutSessionPaymentStatus
		intent  stripe.PaymentIntentStatus
		want    sessionState
	}{
		{"a new page", "open", "unpaid", "", sessionPayable},
		{"a declined card", "open", "unpaid", "requires_payment_method", sessionPayable},
		{"3-D Secure", "open", "unpaid", "requires_action", sessionPayable},
		{"a good card", "complete", "paid", "succeeded", sessionPaid},
		{"a bank debit", "complete", "unpaid", "processing", sessionProcessing},
		{"a voucher", "complete", "unpaid", "requires_action", sessionProcessing},
		{"a failed debit", "complete", "unpaid", "requires_payment_method", sessionFailed},
		{"an unused page", "expired", "unpaid", "", sessionFailed},
		{"an abandoned attempt", "expired", "unpaid", "canceled", sessionFailed},

		// The mock never produces these.
		{"a free order", "complete", "no_payment_required", "", sessionPaid},
		{"a free order that counts as paid", "complete", "paid", "", sessionPaid},
		{"an abandoned free order", "expired", "no_payment_required", "", sessionFailed},
		{"3-D Secure outlasts its page", "expired", "unpaid", "requires_action", sessionProcessing},
		{"a payment outlasts its page", "expired", "unpaid", "processing", sessionProcessing},
		{"a payment succeeds after its page", "expired", "unpaid", "succeeded", sessionPaid},
		{"an unknown status of the intent", "complete", "unpaid", "unknown", sessionProcessing},
		{"an unknown status of the payment", "complete", "unknown", "", sessionProcessing},
	} {
		cs := &stripe.CheckoutSession{Status: test.status, PaymentStatus: test.payment}
		if test.intent != "" {
			cs.PaymentIntent = &stripe.PaymentIntent{Status: test.intent}
		}
		assert.Equal(t, test.want, stateOf(cs), test.name)
	}
}
