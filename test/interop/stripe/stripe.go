package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/stripe/stripe-go/v85"

	"github.com/ackafter/ackafter/steps"
)

// Payment is a charge of a customer's saved card.
type Payment struct {
	Order, Customer, Card string
	Cents                 int64
}

// Charge returns the ID of a PaymentIntent that has succeeded.
func Charge(ctx context.Context, sc *stripe.Client, scope steps.Scope, p Payment) (string, error) {
	create := func(ctx context.Context, key string) (string, error) {
		params := &stripe.PaymentIntentCreateParams{
			Amount: &p.Cents, Currency: stripe.String("usd"), Customer: &p.Customer, PaymentMethod: &p.Card,
			Confirm: stripe.Bool(true), OffSession: stripe.Bool(true),
			Metadata: map[string]string{"step_key": key, "order": p.Order},
		}
		params.SetIdempotencyKey(key)
		intent, err := sc.V1PaymentIntents.Create(ctx, params)
		var failure *stripe.Error
		switch {
		case errors.As(err, &failure) && (failure.Type == stripe.ErrorTypeCard ||
			failure.Type == stripe.ErrorTypeInvalidRequest && failure.HTTPStatusCode == http.StatusBadRequest):
			return "", steps.Refuse(errors.New(failure.Msg))
		case err != nil:
			return "", err
		}
		return intent.ID, paid(intent)
	}
	find := func(ctx context.Context, key string) (string, bool, error) {
		for intent, err := range sc.V1PaymentIntents.List(ctx, &stripe.PaymentIntentListParams{Customer: &p.Customer}).All(ctx) {
			if err != nil {
				return "", false, err
			}
			if err := paid(intent); intent.Metadata["step_key"] == key && !errors.Is(err, steps.ErrRefused) {
				return intent.ID, err == nil, err
			}
		}
		return "", false, nil
	}
	return steps.Do(ctx, scope, "charge", create, steps.Input(p), steps.Lookup(find))
}

// paid classifies an intent by its status, because HTTP 200 does not mean that money has moved.
func paid(intent *stripe.PaymentIntent) error {
	switch intent.Status {
	case stripe.PaymentIntentStatusSucceeded:
		return nil
	case stripe.PaymentIntentStatusRequiresPaymentMethod, stripe.PaymentIntentStatusCanceled:
		return steps.Refuse(fmt.Errorf("%s has the status %s", intent.ID, intent.Status))
	}
	return fmt.Errorf("%s is still undecided: %s", intent.ID, intent.Status)
}

// Refund returns a whole payment.
func Refund(ctx context.Context, sc *stripe.Client, scope steps.Scope, intent string) error {
	failed := func(r *stripe.Refund) bool {
		return r.Status == stripe.RefundStatusFailed || r.Status == stripe.RefundStatusCanceled
	}
	create := func(ctx context.Context, key string) (string, error) {
		params := &stripe.RefundCreateParams{PaymentIntent: &intent, Metadata: map[string]string{"step_key": key}}
		params.SetIdempotencyKey(key)
		refund, err := sc.V1Refunds.Create(ctx, params)
		var failure *stripe.Error
		switch {
		case errors.As(err, &failure) && failure.Code == stripe.ErrorCodeChargeAlreadyRefunded:
			return "", nil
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
	return err
}
