// Package stripe tests the Stripe recipe of docs/payments.md with stripe-go, against a loopback server
// that follows https://docs.stripe.com/idempotency.
package stripe
