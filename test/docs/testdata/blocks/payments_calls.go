// Package blocks has the publisher of docs/payments.md.
package blocks

import (
	"context"
	"sync"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
)

type mailer struct {
	Send func(ctx context.Context, idempotencyKey string, body []byte) error
}

var _ brokers.Publisher = mailer{}

func (m mailer) Publish(ctx context.Context, events []*consumer.Message) []error {
	errs := make([]error, len(events))
	var calls sync.WaitGroup
	for i, e := range events {
		calls.Go(func() { errs[i] = m.Send(ctx, e.ID, e.Body) }) // sends e.ID as the idempotency key
	}
	calls.Wait()
	return errs
}
