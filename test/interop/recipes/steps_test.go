package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

type payment struct {
	Order, Card string
	Cents       int64
}

var errDeclined = errors.New("declined")

// cards is a provider. The first response for the card "timeout" is lost.
type cards struct{ keys []string }

func (c *cards) Charge(_ context.Context, key string, p payment) (string, error) {
	c.keys = append(c.keys, key)
	switch {
	case p.Card == "empty":
		return "", errDeclined
	case p.Card == "timeout" && len(c.keys) == 1:
		return "", errors.New("no response")
	}
	return "ch_" + p.Card, nil
}

func TestDeclineIsRecordedAndAnotherCardPays(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(`create table payments (order_id text, charge text); create table declines (order_id text, reason text)`)
	f.inTx(func(ctx context.Context, tx pgx.Tx) error {
		for _, card := range []string{"empty", "good"} {
			body, _ := json.Marshal(payment{Order: "7", Card: card, Cents: 500})
			require.NoError(t, outbox.Write(ctx, tx, outbox.Event{Destination: "billing", Topic: "billing", Key: "7", Body: body}))
		}
		return nil
	})
	provider := &cards{}

	stop := f.start(1, func(app *ackafter.App) {
		store := app.Steps()
		charge := func(ctx context.Context, tx pgx.Tx, p payment) error {
			chargeID, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(ctx context.Context, key string) (string, error) {
				chargeID, err := provider.Charge(ctx, key, p) // sends key as the Idempotency-Key
				if errors.Is(err, errDeclined) {
					return "", steps.Refuse(err)
				}
				return chargeID, err
			}, steps.Input(p))
			switch {
			case errors.Is(err, steps.ErrRefused):
				return inbox.ExecOne(ctx, tx, `insert into declines values ($1, $2)`, p.Order, err.Error())
			case err != nil:
				return err
			}
			return inbox.ExecOne(ctx, tx, `insert into payments values ($1, $2)`, p.Order, chargeID)
		}
		app.Consume(ackafter.Consumer{Name: "billing", Source: app.Local("billing"), Handler: consumer.JSON(charge)})
	})
	f.drain()
	stop()

	f.requireNoFailure()
	require.Equal(t, []string{"7"}, f.strings(`select order_id from declines`))
	require.Equal(t, []string{"ch_good"}, f.strings(`select charge from payments`))
	require.Len(t, provider.keys, 2)
	require.NotEqual(t, provider.keys[0], provider.keys[1])
}

func TestActivityThatRunsAgainRepeatsItsCallOnlyWithTheSameKey(t *testing.T) {
	t.Parallel()
	store := newFixture(t).open().Steps()
	provider := &cards{}
	activity := func(ctx context.Context, workflowID string, p payment) (string, error) {
		scope := store.Of(workflowID, p.Order) // workflowID is activity.GetInfo(ctx).WorkflowExecution.ID
		chargeID, err := steps.Do(ctx, scope, "charge", func(ctx context.Context, key string) (string, error) {
			return provider.Charge(ctx, key, p)
		}, steps.Input(p))
		return chargeID, err
	}
	p := payment{Order: "7", Card: "timeout", Cents: 500}

	_, err := activity(t.Context(), "checkout-7", p)
	require.Error(t, err)
	require.False(t, consumer.IsPermanent(err))
	for range 2 {
		chargeID, err := activity(t.Context(), "checkout-7", p)
		require.NoError(t, err)
		require.Equal(t, "ch_timeout", chargeID)
	}
	p.Cents++
	_, err = activity(t.Context(), "checkout-7", p)
	require.True(t, consumer.IsPermanent(err))

	require.Equal(t, []string{provider.keys[0], provider.keys[0]}, provider.keys)
}
