package recipes

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

// This file has the variations of docs/payments.md, and the part of its first program that they need.

const ordersTable = `create table orders (id text primary key, customer text, cents bigint, status text, charge_id text);`

var (
	orders = &command.Queue{Name: "orders"}
	charge = orders.Command("charge", func(p payment) string { return p.Order })
)

// reserve is that of the page's program, whose payment also has a customer.
func reserve(ctx context.Context, tx pgx.Tx, p *payment) (call bool, err error) {
	err = tx.QueryRow(ctx, `update orders set status = 'charging' where id = $1 and status = 'open' returning cents`, p.Order).Scan(&p.Cents)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	return true, err
}

// setStatus returns a Book or a Refused.
func setStatus[In, Out any](status string) func(context.Context, pgx.Tx, In, Out) error {
	return func(ctx context.Context, tx pgx.Tx, _ In, _ Out) error {
		return inbox.ExecOne(ctx, tx, `update orders set status = $1, charge_id = 'ch-1'`, status)
	}
}

func chargeCall(provider *callLog) command.Call[payment, string] {
	return command.Call[payment, string]{
		Step:    "charge",
		Prepare: reserve,
		Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
		Do: func(_ context.Context, _ string, p payment) (string, error) {
			provider.add("charge ", p.Card, " ", p.Cents)
			if p.Card == "expired" {
				return "", steps.Refuse(errors.New("declined"))
			}
			return "ch-1", nil
		},
		Book:    setStatus[payment, string]("paid"),
		Refused: setStatus[payment, error]("open"),
	}
}

func TestMessagesOfAnotherServiceChargeOnce(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(ordersTable + `insert into orders values ('o-1', 'ann', 250, 'open')`)
	provider := new(callLog)
	source := memory.New()
	for i, card := range []string{"expired", "valid", "valid"} {
		source.Publish(&consumer.Message{ID: fmt.Sprint(i), Key: []byte("o-1"), Body: fmt.Appendf(nil, `{"order": "o-1", "card": %q}`, card)})
	}
	f.start(1, func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "checkouts", Source: source, Handler: chargeCall(provider).Handler(app.Steps()), Workers: 4})
	})
	require.NoError(t, source.Drained(t.Context()))
	require.Equal(t, []string{"charge expired 250", "charge valid 250"}, provider.all())
	require.Equal(t, []string{"paid"}, f.strings(`select status from orders`))
}

type repayment struct{ Order, Charge string }

var refund = orders.Command("repay", func(r repayment) string { return r.Order })

func reserveRefund(ctx context.Context, tx pgx.Tx, r *repayment) (call bool, err error) {
	const update = `update orders set status = 'refunding' where id = $1 and status = 'paid' returning charge_id`
	err = tx.QueryRow(ctx, update, r.Order).Scan(&r.Charge)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	return true, err
}

func TestRefundWaitsForItsChargeAndCanFollowARejection(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(ordersTable + `insert into orders values ('o-1', 'ann', 250, 'open')`)
	f.inTx(func(ctx context.Context, tx pgx.Tx) error {
		err := charge.Send(ctx, tx, payment{Order: "o-1", Card: "valid"})
		for range 3 {
			err = errors.Join(err, refund.Send(ctx, tx, repayment{Order: "o-1"}))
		}
		return err
	})
	provider := new(callLog)
	f.start(1, func(app *ackafter.App) {
		app.Handle(orders, charge.Call(chargeCall(provider)), refund.Call(command.Call[repayment, string]{
			Prepare: reserveRefund,
			Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
			Do: func(_ context.Context, _ string, r repayment) (string, error) {
				provider.add("refund ", r.Charge)
				if len(provider.all()) == 2 {
					return "", steps.Refuse(errors.New("the balance is too low"))
				}
				return "re-1", nil
			},
			Book:    setStatus[repayment, string]("refunded"),
			Refused: setStatus[repayment, error]("paid"),
		}))
	})
	f.drain()
	require.Equal(t, []string{"charge valid 250", "refund ch-1", "refund ch-1"}, provider.all())
	require.Equal(t, []string{"refunded"}, f.strings(`select status from orders`))
}
