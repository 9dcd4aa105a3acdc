package payments

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

const price = 500

// ledgerTables extends the guide's tables.
const ledgerTables = `
alter table orders add pending_payment text, add shipments int default 0, add supply text, add units int;
create table supplies (id text primary key, available int);
alter table payments add cents int default 500, add position serial;
create table refunds (id text primary key, order_id text, cents int, status text default 'open');
create view books as
select id, status, shipments,
	(select count(*) from declines where order_id = o.id) as declines,
	(select coalesce(sum(cents), 0) from payments where order_id = o.id) -
	(select coalesce(sum(cents), 0) from refunds where order_id = o.id and status = 'refunded') as cents
from orders o`

// command is the body of the shop's messages.
type command struct {
	payment
	Kind    string
	Refund  string // the ID of a row in refunds
	SoldOut bool
}

// shop adds to the guide's first block what its other sections describe.
type shop struct {
	store   *steps.Store
	gateway *gateway
	charge  handler
	refund  func(context.Context, pgx.Tx, command) error
	cancel  func(ctx context.Context, tx pgx.Tx, order string) error
	reserve func(ctx context.Context, tx pgx.Tx, order string) error // in the request that creates the order
}

func (s *shop) handle(ctx context.Context, tx pgx.Tx, c command) error {
	switch c.Kind {
	case "charge":
		return s.charge(ctx, tx, c.payment)
	case "refund":
		return s.refund(ctx, tx, c)
	}
	var status string
	if err := tx.QueryRow(ctx, `update orders set status = status where id = $1 returning status`, c.Order).Scan(&status); err != nil {
		return err
	}
	switch {
	case c.Kind == "debit" && status == "open":
		return s.debit(ctx, tx, c)
	case c.Kind == "settle" && status == "pending":
		return s.settle(ctx, tx, c)
	case c.Kind == "saga" && status == "open":
		return s.saga(ctx, tx, c)
	case c.Kind == "cancel" && status == "open":
		return s.cancel(ctx, tx, c.Order)
	}
	return nil
}

// do creates e in a step that is named after its kind.
func (s *shop) do(ctx context.Context, c command, e entry) (string, error) {
	return steps.Do(ctx, s.store.FromContext(ctx), e.kind, func(_ context.Context, key string) (string, error) {
		e.key = key
		id, err := s.gateway.create(c.Order, e)
		if errors.Is(err, errDeclined) {
			return "", steps.Refuse(err)
		}
		return id, err
	}, steps.Input(c))
}

// takeUnits debits an order's payout, or reserves its item. It returns pgx.ErrNoRows if too little is available.
func takeUnits(ctx context.Context, tx pgx.Tx, order string) error {
	return inbox.ExecOne(ctx, tx, `update supplies s set available = available - units from orders o
		where o.id = $1 and s.id = o.supply and available >= units`, order)
}

func cancelAndGiveBack(ctx context.Context, tx pgx.Tx, order string) error {
	_, err := tx.Exec(ctx, `update supplies s set available = available + units from orders o where o.id = $1 and s.id = o.supply`, order)
	if err != nil {
		return err
	}
	return setStatus(ctx, tx, order, "canceled")
}

// refundIfOpen follows "Refunds".
func (s *shop) refundIfOpen(ctx context.Context, tx pgx.Tx, c command) error {
	var status string
	err := tx.QueryRow(ctx, `update refunds set status = status where id = $1 returning status`, c.Refund).Scan(&status)
	if err != nil || status != "open" {
		return err
	}
	return s.sendRefund(ctx, tx, c)
}

// sendRefund returns a part of the last payment, and opens the order if nothing is left.
func (s *shop) sendRefund(ctx context.Context, tx pgx.Tx, c command) error {
	var chargeID string
	if err := tx.QueryRow(ctx, `select charge_id from payments where order_id = $1 order by position desc`, c.Order).Scan(&chargeID); err != nil {
		return err
	}
	_, err := s.do(ctx, c, entry{kind: "refund", cents: -c.Cents, undoes: chargeID})
	switch {
	case errors.Is(err, steps.ErrRefused):
		return nil
	case err != nil:
		return err
	}
	if err := inbox.ExecOne(ctx, tx, `update refunds set status = 'refunded' where id = $1`, c.Refund); err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `update books set status = 'open' where id = $1 and cents = 0`, c.Order)
	return err
}

// debit and settle follow "A payment is pending".
func (s *shop) debit(ctx context.Context, tx pgx.Tx, c command) error {
	id, err := s.do(ctx, c, entry{kind: "debit", cents: c.Cents, state: undecided})
	if err != nil {
		return err
	}
	return inbox.ExecOne(ctx, tx, `update orders set status = 'pending', pending_payment = $2 where id = $1`, c.Order, id)
}

func (s *shop) settle(ctx context.Context, tx pgx.Tx, c command) error {
	var id string
	if err := tx.QueryRow(ctx, `select pending_payment from orders where id = $1`, c.Order).Scan(&id); err != nil {
		return err
	}
	debit, found := s.gateway.find(c.Order, func(e *entry) bool { return e.id == id })
	switch {
	case !found:
		return setStatus(ctx, tx, c.Order, "open")
	case debit.state == undecided:
		return nil
	}
	return bookPayment(ctx, tx, c.Order, id)
}

// saga follows "Sagas". A saga that fails leaves its order open.
func (s *shop) saga(ctx context.Context, tx pgx.Tx, c command) error {
	chargeID, err := s.chargeAndShip(ctx, tx, c)
	switch {
	case errors.Is(err, steps.ErrRefused), errors.Is(err, steps.ErrUndone), errors.Is(err, pgx.ErrNoRows):
		return s.compensate(ctx, c)
	case err != nil:
		return err
	}
	return bookPayment(ctx, tx, c.Order, chargeID)
}

func (s *shop) chargeAndShip(ctx context.Context, tx pgx.Tx, c command) (chargeID string, err error) {
	chargeID, err = s.do(ctx, c, entry{kind: "charge", card: c.Card, cents: c.Cents})
	if err != nil {
		return "", err
	}
	if s.gateway.isUndone(c.Order, chargeID) {
		return "", steps.ErrUndone
	}
	if _, err := s.do(ctx, c, entry{kind: "shipment"}); err != nil {
		return "", err
	}
	return chargeID, inbox.ExecOne(ctx, tx, `update orders set shipments = shipments + 1 where id = $1 and not $2`, c.Order, c.SoldOut)
}

func (s *shop) compensate(ctx context.Context, c command) error {
	saga := []struct {
		do, undo string
		cents    int64
	}{{"charge", "refund", c.Cents}, {"shipment", "recall", 0}}
	for _, step := range slices.Backward(saga) {
		err := steps.Undo(ctx, s.store.FromContext(ctx), step.do, func(_ context.Context, key, id string) error {
			_, err := s.gateway.create(c.Order, entry{key: key, kind: step.undo, cents: -step.cents, undoes: id})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func bookPayment(ctx context.Context, tx pgx.Tx, order, chargeID string) error {
	if err := inbox.ExecOne(ctx, tx, `insert into payments values ($1, $2)`, order, chargeID); err != nil {
		return err
	}
	return setStatus(ctx, tx, order, "paid")
}

func setStatus(ctx context.Context, tx pgx.Tx, order, status string) error {
	return inbox.ExecOne(ctx, tx, `update orders set status = $2 where id = $1`, order, status)
}
