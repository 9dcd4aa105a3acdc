package payments

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// This is the rule of "Charging an invoice". The response to a charge is lost, and more usage arrives before the retry.
func TestAmountInASecondCommandIsBookedAsItWasCharged(t *testing.T) {
	t.Parallel()
	const order = "invoice-1"
	s := newService(t)
	s.db.MustExec(t, `alter table orders add cents bigint; create table usage as select 100 as cents`)
	provider := &gateway{accounts: map[string]*account{}}
	provider.with(order, func(a *account) { a.fault = lostResponse })
	provider.at(order, duringCall, func() {
		_, err := s.db.Exec(t.Context(), `insert into usage values (30)`)
		assert.NoError(t, err)
	})
	s.client = provider
	storeAmount := func(ctx context.Context, tx pgx.Tx, p payment) error {
		err := tx.QueryRow(ctx, `insert into orders (id, cents, status) select $1, sum(cents), 'open' from usage returning cents`, p.Order).Scan(&p.Cents)
		if err != nil {
			return err
		}
		return writeCommand(ctx, tx, "orders", p)
	}
	s.start(func(app *ackafter.App, charge handler) {
		app.Consume(ackafter.Consumer{Name: "invoicing", Source: app.Local("invoicing"), Handler: consumer.JSON(storeAmount)})
		app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), Handler: consumer.JSON(charge)})
	})

	require.NoError(t, pgx.BeginFunc(t.Context(), s.db.Pool, func(tx pgx.Tx) error {
		return writeCommand(t.Context(), tx, "invoicing", payment{Order: order, Card: "good"})
	}))

	poll.Equal(t, "the booked amount", 100, func() int {
		return s.db.Int(t, `select coalesce(sum(cents), 0) from orders join payments on order_id = id`)
	})
	require.EqualValues(t, 100, provider.balance(order).Cents)
	require.Equal(t, 130, s.db.Int(t, `select sum(cents) from usage`))
}

func writeCommand(ctx context.Context, tx pgx.Tx, destination string, p payment) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return outbox.Write(ctx, tx, outbox.Event{ID: destination + "-" + p.Order, Destination: destination, Topic: destination, Key: p.Order, Body: body})
}

// This is the advice on ErrMismatch in "An uncertain step".
func TestResolvedChargeKeepsItsAmountUntilItIsResolvedAgain(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema})
	require.NoError(t, err)
	defer store.Close()
	charge := func(cents int) error {
		timeOut := func(context.Context, string) (string, error) { return "", errTimeout }
		_, err := steps.Do(t.Context(), store.Of("orders", "1"), "charge", timeOut, steps.Input(cents))
		return err
	}
	resolve := func() error { return steps.Resolve(t.Context(), store.Of("orders", "1"), "charge", []byte(`"ch_1"`)) }

	require.ErrorIs(t, charge(100), errTimeout)
	require.NoError(t, resolve())
	require.ErrorIs(t, charge(130), steps.ErrMismatch)
	require.NoError(t, charge(100))
	require.NoError(t, resolve())
	require.NoError(t, charge(130))
}
