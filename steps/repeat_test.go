package steps_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/steps"
)

// Guarantee: S9.
func TestHandlerGetsAStepOnce(t *testing.T) {
	run := orders(t)
	declines := fails(steps.Refuse(errors.New("no funds")))
	for name, as := range map[string]runHandler{"message": asMessage, "request": asRequest, "unit test": asUnitTest} {
		// twice returns the error of the second Do, and rolls back. Each Do gets a new scope, as in a helper.
		twice := func(o *order, first call, options ...steps.Option) (second error) {
			o.Error(as(o, func(ctx context.Context, _ pgx.Tx) error {
				_ = o.doIn(ctx, o.store.Of("billing", o.id), first, options...)
				second = o.doIn(ctx, o.store.Of("billing", o.id), charges, options...)
				return io.EOF
			}))
			return second
		}
		run(name+"/after a result", func(o *order) {
			for range 2 { // the second attempt only reads the step
				err := twice(o, charges, steps.Input(250))
				o.ErrorContains(err, "used twice")
				o.True(consumer.IsPermanent(err))
			}
			o.NoError(as(o, o.charge), "a new attempt may ask again")
			o.requireState("done", 1, 0)
		})
		run(name+"/after a refusal", func(o *order) {
			err := twice(o, declines)
			o.ErrorContains(err, "used twice")
			o.NotErrorIs(err, steps.ErrRefused)
		})
		run(name+"/after a refusal, with an Input", func(o *order) {
			err := twice(o, declines, steps.Input(250))
			o.ErrorContains(err, "its outcome may belong to another item")
			o.NotErrorIs(err, steps.ErrRefused)
		})
		run(name+"/after a timeout", func(o *order) {
			err := twice(o, losesResponse)
			o.ErrorContains(err, "after an error")
			o.False(consumer.IsPermanent(err), "the next attempt can repeat the call")
			o.requireState("started", 1, 0)
			o.NoError(as(o, o.charge))
		})
		run(name+"/after a timeout, with an Input", func(o *order) { o.NoError(twice(o, losesResponse, steps.Input(250))) })
		run(name+"/after a timeout, with ReuseOutcome", func(o *order) { o.NoError(twice(o, losesResponse, steps.ReuseOutcome())) })
		run(name+"/after a result, with ReuseOutcome", func(o *order) {
			o.NoError(twice(o, charges, steps.ReuseOutcome()))
			o.requireState("done", 1, 0)
		})
	}
	run("another card after a refusal", func(o *order) {
		o.NoError(asMessage(o, func(ctx context.Context, _ pgx.Tx) error {
			o.ErrorIs(o.doIn(ctx, o.scope, declines, steps.Input("card 1")), steps.ErrRefused)
			return o.doIn(ctx, o.scope, charges, steps.Input("card 2"))
		}))
	})
	run("with the handler's scope, but not its context", func(o *order) {
		o.ErrorContains(asRequest(o, func(ctx context.Context, _ pgx.Tx) error {
			o.NoError(o.doIn(context.Background(), o.store.FromContext(ctx), charges))
			return o.doIn(context.Background(), o.store.FromContext(ctx), charges)
		}), "used twice")
	})
}
