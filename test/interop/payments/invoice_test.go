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
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

const invoiceTables = `alter table orders add cents bigint;
create table tenants (id text primary key, card text not null);
create table usage (tenant text not null, day date not null, cents bigint not null);
insert into tenants values ('a', 'good'), ('idle', 'good');
insert into usage values ('a', '2026-02-28', 50); -- invoiced by hand
insert into usage values ('a', '2026-03-01', 100), ('a', '2026-03-02', 200)`

type invoice struct{ Tenant, Day string }

// storeInvoice is the handler that docs/jobs.md prints.
func storeInvoice(ctx context.Context, tx pgx.Tx, in invoice) error {
	p := payment{Order: "invoice-" + in.Tenant + "-" + in.Day}
	err := tx.QueryRow(ctx, `
		select card, (select coalesce(sum(cents), 0) from usage where tenant = $1 and day = $2::date - 1)
		from tenants where id = $1`, in.Tenant, in.Day).Scan(&p.Card, &p.Cents)
	if err != nil || p.Cents == 0 {
		return err
	}
	if err := inbox.ExecOne(ctx, tx, `insert into orders (id, cents, status) values ($1, $2, 'open')`, p.Order, p.Cents); err != nil {
		return err
	}
	body, _ := json.Marshal(p) // strings and integers always marshal
	return outbox.Write(ctx, tx, outbox.Event{
		ID: "charge-" + p.Order, Destination: "orders", Topic: "orders", Key: p.Order, Type: "charge", Body: body,
	})
}

// The response to a charge is lost. Before the retry, late usage arrives, and the tenant changes its card.
func TestInvoiceIsBookedWithTheAmountThatWasCharged(t *testing.T) {
	t.Parallel()
	const first, second = "invoice-a-2026-03-02", "invoice-a-2026-03-03"
	s := newService(t)
	s.db.MustExec(t, invoiceTables)
	provider := &gateway{accounts: map[string]*account{}}
	provider.with(first, func(a *account) { a.fault = lostResponse })
	provider.at(first, duringCall, func() {
		_, err := s.db.Exec(t.Context(), `insert into usage values ('a', '2026-03-01', 30); update tenants set card = 'new'`)
		assert.NoError(t, err)
	})
	s.client = provider
	s.start(func(app *ackafter.App, charge handler) {
		app.Consume(ackafter.Consumer{Name: "invoicing", Source: app.Local("invoicing"), Handler: consumer.JSON(storeInvoice)})
		app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), Handler: consumer.JSON(charge)})
	})

	s.bill(invoice{"a", "2026-03-02"})
	s.bill(invoice{"a", "2026-03-03"})
	s.bill(invoice{"idle", "2026-03-03"})

	for order, cents := range map[string]int{first: 100, second: 200} {
		require.EqualValues(t, cents, provider.balance(order).Cents, "charged for %s", order)
		require.Equal(t, cents, s.db.Int(t, `select sum(cents) from orders join payments on order_id = id where id = $1`, order), "booked for %s", order)
	}
	require.Equal(t, 2, s.db.Int(t, `select count(*) from payments`))
}

// bill writes the command of a tick, and waits for all work that follows from it.
func (s *service) bill(in invoice) {
	body, err := json.Marshal(in)
	require.NoError(s.t, err)
	e := outbox.Event{ID: "invoice-" + in.Tenant + "-" + in.Day, Destination: "invoicing", Topic: "invoicing", Key: in.Tenant, Body: body}
	require.NoError(s.t, pgx.BeginFunc(s.t.Context(), s.db.Pool, func(tx pgx.Tx) error { return outbox.Write(s.t.Context(), tx, e) }))
	poll.Equal(s.t, "the waiting and the failed commands", 0, func() int {
		return s.db.Int(s.t, `select (select count(*) from ackafter.outbox) + (select count(*) from ackafter.failed_messages)`)
	})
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
