package checks_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/steps"
)

// breaker is a circuit breaker that all runs of a test share. It opens at the second failure in a row, and stays open.
type breaker struct {
	failures atomic.Int32
}

func (b *breaker) isOpen() bool { return b.failures.Load() > 1 }

func (b *breaker) guard(f call) call {
	return func(ctx context.Context, key string) error {
		if b.isOpen() {
			return errors.New("the circuit breaker is open")
		}
		if err := f(ctx, key); err != nil {
			b.failures.Add(1)
			return err
		}
		b.failures.Store(0)
		return nil
	}
}

// topUp has a lookup, and charges again after a double click.
func (b *breaker) topUp(ctx context.Context, s shop) error {
	lookup := steps.Lookup(func(ctx context.Context, key string) (result, found bool, err error) {
		return false, false, b.guard(s.in("unexpected").send)(ctx, key)
	})
	return errors.Join(s.do(ctx, b.guard(s.send), lookup), s.exec(ctx, "delete from orders"))
}

func (b *breaker) notify(ctx context.Context, s shop) error {
	return s.do(ctx, b.guard(s.sendWithoutKey), steps.WithoutKeys())
}

func TestMessagesLeaveASharedBreakerClosedWithoutStrict(t *testing.T) {
	userTest(t, consumerFaults, func() {
		var bank, notices breaker
		pairs := []pair{{name: "top-up", handle: bank.topUp}, {name: "sms", handle: notices.notify}, {name: "mail", handle: notices.notify}}
		c := consumerCase(t, right, pairs, "a")
		c.Strict = false
		consumertest.Run(t, c)
		require.Zero(t, bank.failures.Load())
		require.Zero(t, notices.failures.Load())
	}).require(t, true, "double_click:top-up")
}

func TestRequestLeavesASharedBreakerClosedWithoutStrict(t *testing.T) {
	userTest(t, requestFaults, func() {
		var bank breaker
		c := requestCase(t, right, bank.topUp)
		c.Strict = false
		idempotencytest.Run(t, c)
		require.False(t, bank.isOpen())
	}).require(t, true, "double_click:pay")
}
