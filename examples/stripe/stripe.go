package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/stripe/stripe-go/v85"

	"github.com/ackafter/ackafter/steps"
)

// Payment is a charge of a customer's saved card, or of another saved payment method.
type Payment struct {
	Order, Customer, Card string
	Cents                 int64
}

var (
	// ErrPending means that Stripe has accepted a payment, and may take days to decide it.
	ErrPending = errors.New("the payment is pending")
	// ErrDisputed means that Stripe does not refund a payment, because the customer has disputed it.
	ErrDisputed = errors.New("the payment is disputed")
)

// Charge creates a PaymentIntent and returns its ID. The error is nil if it is paid, ErrPending if Stripe
// has not decided, and steps.ErrRefused for a decline. Any other error says nothing about the customer.
func Charge(ctx context.Context, sc *stripe.Client, scope steps.Scope, p Payment) (string, error) {
	var justPaid bool
	create := func(ctx context.Context, key string) (string, error) {
		params := &stripe.PaymentIntentCreateParams{
			Amount: &p.Cents, Currency: stripe.String("usd"), Customer: &p.Customer, PaymentMethod: &p.Card,
			Confirm: stripe.Bool(true), OffSession: stripe.Bool(true),
			Metadata: map[string]string{"step_key": key, "order": p.Order},
		}
		params.SetIdempotencyKey(key)
		intent, err := sc.V1PaymentIntents.Create(ctx, params)
		if err != nil {
			return "", markDecline(ctx, sc, p, err)
		}
		outcome := outcomeOf(intent)
		if errors.Is(outcome, steps.ErrRefused) {
			return "", outcome
		}
		justPaid = outcome == nil
		return intent.ID, nil
	}
	// The lookups use lists, because a search index may lag. This one accepts any payment of the order,
	// because a restore may have lost the try that made it.
	find := func(ctx context.Context, _ string) (string, bool, error) {
		for intent, err := range sc.V1PaymentIntents.List(ctx, &stripe.PaymentIntentListParams{Customer: &p.Customer}).All(ctx) {
			if err != nil {
				return "", false, err
			}
			if intent.Metadata["order"] == p.Order && !errors.Is(outcomeOf(intent), steps.ErrRefused) {
				return intent.ID, true, nil
			}
		}
		return "", false, nil
	}
	id, err := steps.Do(ctx, scope, "charge", create, steps.Input(p), steps.Lookup(find))
	if err != nil || justPaid {
		return id, err
	}
	return id, Outcome(ctx, sc, id)
}

// markDecline marks err as a refusal only if the customer's card or mandate has caused it.
func markDecline(ctx context.Context, sc *stripe.Client, p Payment, err error) error {
	var failure *stripe.Error
	if !errors.As(err, &failure) {
		return err
	}
	// The intent of a bank account whose mandate was revoked waits for a confirmation, and the error has no code.
	noMandate := failure.PaymentIntent != nil && failure.PaymentIntent.Status == stripe.PaymentIntentStatusRequiresConfirmation
	if failure.Type == stripe.ErrorTypeCard || noMandate || failure.Code == stripe.ErrorCodePaymentIntentMandateInvalid {
		return steps.Refuse(errors.New(failure.Msg))
	}
	invalid := failure.Type == stripe.ErrorTypeInvalidRequest && failure.HTTPStatusCode == http.StatusBadRequest
	mayConcernCard := failure.Param == "payment_method" || (failure.Param == "" && failure.Code == "")
	if !invalid || !mayConcernCard {
		return err
	}
	// A removed card has no error code of its own, so ask for the customer's cards. With a wrong API key, that fails too.
	for card, listErr := range sc.V1Customers.ListPaymentMethods(ctx, &stripe.CustomerListPaymentMethodsParams{Customer: &p.Customer}).All(ctx) {
		if listErr != nil || card.ID == p.Card {
			return errors.Join(err, listErr)
		}
	}
	return steps.Refuse(errors.New(failure.Msg))
}

// Outcome returns what has become of a PaymentIntent, with the errors of Charge. It only reads, so it needs no step.
func Outcome(ctx context.Context, sc *stripe.Client, id string) error {
	intent, err := sc.V1PaymentIntents.Retrieve(ctx, id, nil)
	if err != nil {
		return err
	}
	return outcomeOf(intent)
}

// outcomeOf classifies an intent by its status, because HTTP 200 does not mean that money has moved.
func outcomeOf(intent *stripe.PaymentIntent) error {
	switch intent.Status {
	case stripe.PaymentIntentStatusSucceeded:
		return nil
	case stripe.PaymentIntentStatusProcessing:
		return ErrPending
	case stripe.PaymentIntentStatusRequiresPaymentMethod, stripe.PaymentIntentStatusRequiresConfirmation, stripe.PaymentIntentStatusCanceled:
		return steps.Refuse(fmt.Errorf("%s has the status %s", intent.ID, intent.Status))
	}
	return fmt.Errorf("%s has the unexpected status %s: complete or cancel it at Stripe", intent.ID, intent.Status)
}

// Refund returns a whole payment. Its error wraps ErrDisputed if a dispute prevents that.
func Refund(ctx context.Context, sc *stripe.Client, scope steps.Scope, intent string) error {
	failed := func(r *stripe.Refund) bool {
		return r.Status == stripe.RefundStatusFailed || r.Status == stripe.RefundStatusCanceled
	}
	create := func(ctx context.Context, key string) (string, error) {
		params := &stripe.RefundCreateParams{PaymentIntent: &intent, Metadata: map[string]string{"step_key": key}}
		params.SetIdempotencyKey(key)
		refund, err := sc.V1Refunds.Create(ctx, params)
		failure := new(stripe.Error)
		_ = errors.As(err, &failure) // other errors have no code
		switch {
		case failure.Code == stripe.ErrorCodeChargeAlreadyRefunded:
			return "", nil
		case failure.Code == stripe.ErrorCodeChargeDisputed, failure.Code == stripe.ErrorCodeRefundDisputedPayment:
			return "", steps.Refuse(ErrDisputed)
		case err != nil:
			return "", err
		case failed(refund):
			return "", steps.Refuse(fmt.Errorf("%s has the status %s", refund.ID, refund.Status))
		}
		return refund.ID, nil
	}
	find := func(ctx context.Context, key string) (string, bool, error) {
		for refund, err := range sc.V1Refunds.List(ctx, &stripe.RefundListParams{PaymentIntent: &intent}).All(ctx) {
			if err != nil {
				return "", false, err
			}
			if refund.Metadata["step_key"] == key && !failed(refund) {
				return refund.ID, true, nil
			}
		}
		return "", false, nil
	}
	_, err := steps.Do(ctx, scope, "refund", create, steps.Input(intent), steps.Lookup(find))
	if errors.Is(err, steps.ErrRefused) && strings.HasSuffix(err.Error(), ErrDisputed.Error()) { // a step keeps only the text
		return fmt.Errorf("%w: %w", steps.ErrRefused, ErrDisputed)
	}
	return err
}
