package equivalence

import (
	"context"
	"errors"
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

// stepCases call a provider, which records every call.
var stepCases = []handlerCase{
	{
		Name:     "a charge",
		Handle:   inTurn(charge("card"), deposit, failOn("3.4", errBug)),
		SetAside: []string{"3.4"},
	},
	{
		Name:     "a charge for an earlier message's invoice",
		Tables:   invoicesTable,
		Handle:   inTurn(chargeInvoice, failOn("3.4", errBug)),
		SetAside: []string{"3.4"},
	},
	{
		Name: "a payout after an earlier message's debit",
		Handle: func(ctx context.Context, c call) error {
			if c.Number == 1 {
				return inbox.QueueOne(c.Tx, withdrawSQL+` and id <> 2`, c.Account, 10)
			}
			return charge("payout")(ctx, c)
		},
		SetAside: []string{"2.1", "2.2", "2.3", "2.4"},
	},
	{
		Name:   "a charge after an earlier message's deferred failure",
		Tables: `create table transfers (account int references accounts initially deferred)`,
		Handle: func(ctx context.Context, c call) error {
			if c.Number == 1 {
				return c.Exec(ctx, `insert into transfers values (case $1::int when 2 then 99 else 1 end)`, c.Account)
			}
			return charge("card")(ctx, c)
		},
		SetAside: []string{"2.1", "2.2", "2.3", "2.4"},
	},
	{Name: "a second provider after any error", Handle: func(ctx context.Context, c call) error {
		if charge("card")(ctx, c) != nil {
			return charge("second provider")(ctx, c)
		}
		return nil
	}},
	{Name: "a second provider without the handler's context", Handle: func(ctx context.Context, c call) error {
		order := c.App.Steps().Of("orders", c.ID())
		if callProvider(ctx, c, order, "card", "card") != nil {
			return callProvider(context.Background(), c, order, "second provider", "second provider")
		}
		return nil
	}},
	{Name: "a charge whose error is permanent", Handle: func(ctx context.Context, c call) error {
		return consumer.Permanent(charge("card")(ctx, c))
	}},
	{Name: "a charge whose error rejects the payment", Handle: rejectOn(anyError, charge("card"))},
	{Name: "a charge without the handler's context", Handle: func(ctx context.Context, c call) error {
		return callProvider(context.Background(), c, c.App.Steps().FromContext(ctx), "card", "card")
	}},
	{Name: "a refund if the booking fails", BusyFees: true, Handle: func(ctx context.Context, c call) error {
		if err := charge("card")(ctx, c); err != nil {
			return err
		}
		err := inSavepoint(addFee)(ctx, c)
		if err != nil {
			return errors.Join(err, refund(ctx, c))
		}
		return nil
	}},
}

func charge(what string) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		return callProvider(ctx, c, c.App.Steps().FromContext(ctx), what, what)
	}
}

func callProvider(ctx context.Context, c call, scope steps.Scope, step, what string) error {
	_, err := steps.Do(ctx, scope, step, func(context.Context, string) (string, error) {
		c.Record("%s charged for %s", what, c.ID())
		return "receipt", nil
	})
	return err
}

func refund(ctx context.Context, c call) error {
	return steps.Undo(ctx, c.App.Steps().FromContext(ctx), "card", func(context.Context, string, string) error {
		c.Record("refund for %s", c.ID())
		return nil
	})
}

const invoicesTable = `create table invoices (id serial, account int)`

// chargeInvoice creates an invoice in an account's first message, and charges it in the second. The step's name has the
// invoice's ID, as in a loop over open invoices.
func chargeInvoice(ctx context.Context, c call) error {
	switch c.Number {
	case 1:
		return c.Exec(ctx, `insert into invoices (account) values ($1)`, c.Account)
	case 2:
		var id int
		if err := c.Tx.QueryRow(ctx, `select id from invoices where account = $1 for update`, c.Account).Scan(&id); err != nil {
			return err
		}
		return callProvider(ctx, c, c.App.Steps().FromContext(ctx), fmt.Sprint("invoice/", id), "invoice")
	}
	return deposit(ctx, c)
}
