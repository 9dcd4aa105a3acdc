package equivalence

import (
	"context"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

// failureCases fail for some payments, which must take no neighbor with them.
var failureCases = []handlerCase{
	{
		Name:     "a failure blocks its key",
		Handle:   inTurn(deposit, failOn("2.2", errBug)),
		SetAside: []string{"2.2", "2.3", "2.4"},
	},
	{
		Name:     "a permanent failure before any statement",
		Handle:   inTurn(mailAfterCommit, failOn("2.4", consumer.Permanent(errBug)), deposit),
		SetAside: []string{"2.4"},
	},
	{
		Name:     "a violated constraint",
		Handle:   withdraw,
		SetAside: []string{"1.3", "1.4", "2.3", "2.4", "3.3", "3.4"},
	},
	{
		Name: "a queued update that finds no row",
		Handle: func(_ context.Context, c call) error {
			return inbox.QueueOne(c.Tx, depositSQL+` and $3 <> '1.3'`, c.Account, c.Number, c.ID())
		},
		SetAside: []string{"1.3", "1.4"},
	},
	{
		Name:   "a deferred foreign key",
		Tables: `create table transfers (account int references accounts initially deferred)`,
		Handle: inTurn(deposit, publish("moved"), func(ctx context.Context, c call) error {
			return c.Exec(ctx, `insert into transfers values (case $1 when '3.3' then 99 else 1 end)`, c.ID())
		}),
		SetAside: []string{"3.3", "3.4"},
	},
	{
		Name: "an error that the handler ignores",
		Handle: inTurn(deposit, func(ctx context.Context, c call) error {
			_ = c.Exec(ctx, `select 1 / ($1 <> '1.4')::int`, c.ID())
			return nil
		}),
		SetAside: []string{"1.4"},
	},
	{
		Name: "a panic",
		Handle: inTurn(deposit, publish("booked"), func(_ context.Context, c call) error {
			if c.ID() == "2.4" {
				panic(errBug)
			}
			return nil
		}),
		SetAside: []string{"2.4"},
	},
	{
		Name: "a failure that passes",
		Handle: inTurn(deposit, publish("booked"), mailAfterCommit, func(_ context.Context, c call) error {
			if _, again := c.Cache.LoadOrStore(c.ID(), true); c.Number == 2 && !again {
				return errBug
			}
			return nil
		}),
	},
}
