package equivalence

import (
	"context"
	"fmt"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/equivalence"
)

// differenceCases are the handlers that docs/scaling.md#what-differs-in-a-batch warns of.
var differenceCases = []handlerCase{
	{
		Name:     "exception when others",
		BusyFees: true,
		Tables:   feeFunction("others"),
		Handle:   callFeeFunction,
		InBatch: &equivalence.Difference{
			Reason: "The server hides the batch's lock timeout from the library.",
			Lacks:  []string{"account 0 has 103"},
			Adds:   []string{"journal 1.1 rejected", "journal 2.1 rejected", "journal 3.1 rejected"},
		},
	},
	{
		Name:   "the time of the transaction",
		Tables: `create table history (account int, at timestamptz default now())`,
		Rows:   `select count(distinct at) || ' times' from history where account = 1`,
		Handle: func(ctx context.Context, c call) error {
			return c.Exec(ctx, `insert into history values ($1)`, c.Account)
		},
		InBatch: &equivalence.Difference{
			Reason: "now() is the start of the shared transaction.",
			Lacks:  []string{"4 times"},
			Adds:   []string{"1 times"},
		},
	},
	{
		Name: "a tenant that only some messages set",
		Handle: func(ctx context.Context, c call) error {
			if c.ID() != "2.1" {
				return setTenant(ctx, c)
			}
			return c.Exec(ctx, `insert into journal values ($1, coalesce(nullif(current_setting('app.tenant', true), ''), 'no tenant'))`, c.ID())
		},
		InBatch: &equivalence.Difference{
			Reason: "A local setting lasts until the shared transaction ends.",
			Lacks:  []string{"journal 2.1 no tenant"},
			Adds:   []string{"journal 2.1 1"},
		},
	},
	{
		Name: "a temporary table that may exist",
		Tables: `create function import(id text) returns void language plpgsql as $$ begin
			create temp table if not exists lines (payment text) on commit drop;
			insert into lines values (id);
			insert into journal select payment, 'imported' from lines; end $$`,
		Handle: func(ctx context.Context, c call) error {
			if c.Account > 1 || c.Number > 2 {
				return nil
			}
			return c.Exec(ctx, `select import($1)`, c.ID())
		},
		InBatch: &equivalence.Difference{
			Reason: "The table still has the previous message's rows.",
			Adds:   []string{"journal 1.1 imported"},
		},
	},
	{
		Name:    "equal notifications",
		Listens: true,
		Handle: func(ctx context.Context, c call) error {
			// All commits with notifications share one lock, for which another test must not split this batch.
			return c.Exec(ctx, `select set_config('lock_timeout', '1min', true), pg_notify($1, 'changed') where $2 = 1`, c.Channel, c.Account)
		},
		InBatch: &equivalence.Difference{
			Reason: "PostgreSQL sends equal notifications of one transaction once.",
			Lacks:  []string{"notification changed", "notification changed", "notification changed"},
		},
	},
	{
		Name: "a deferred trigger that reads the tenant",
		Tables: `create function audit() returns trigger language plpgsql as $$ begin
				insert into journal values (new.id, 'audited as tenant ' || current_setting('app.tenant')); return null; end $$;
			create constraint trigger audit after update on accounts initially deferred for each row when (new.balance = 101)
				execute function audit()`,
		Handle: inTurn(setTenant, deposit),
		InBatch: &equivalence.Difference{
			Reason: "Deferred triggers run after the last handler.",
			Lacks:  []string{"journal 1 audited as tenant 1", "journal 2 audited as tenant 2"},
			Adds:   []string{"journal 1 audited as tenant 3", "journal 2 audited as tenant 3"},
		},
	},
	{
		Name: "a deferred trigger that forbids an overdraft",
		Tables: `create table entries (account int, cents int);
			create function covered() returns trigger language plpgsql as $$ begin
				if (select sum(cents) from entries where account = new.account) < 0 then raise 'overdrawn'; end if; return null; end $$;
			create constraint trigger covered after insert on entries initially deferred for each row execute function covered()`,
		Handle: func(ctx context.Context, c call) error {
			return c.Exec(ctx, `insert into entries values ($1, case $2 when '1.3' then -25 else 10 end)`, c.Account, c.ID())
		},
		SetAside: []string{"1.3", "1.4"},
		InBatch: &equivalence.Difference{
			Reason: "The trigger sees a later message's deposit.",
			Lacks:  []string{"set aside 1.3 as failed", "set aside 1.4 as behind"},
		},
	},
	{
		Name:   "a cache that AfterCommit clears",
		Handle: readThroughCache,
		InBatch: &equivalence.Difference{
			Reason: "The functions run after the last handler.",
			Lacks:  []string{"journal 1.3 102"},
			Adds:   []string{"journal 1.3 100"},
		},
	},
	{
		Name:     "a BatchHandler's charge for an earlier message's invoice",
		Bulk:     true,
		Tables:   invoicesTable,
		Handle:   inTurn(chargeInvoice, failOn("3.4", errBug)),
		SetAside: []string{"3.4"},
		InBatch: &equivalence.Difference{
			Reason: "The step runs in the batch, and the invoice gets another ID after the rollback. Its message then stops, " +
				"because it does not reach its first charge.",
			Lacks: []string{"account 1 has 107", "account 2 has 107", "account 3 has 103", "set aside 3.4 as failed"},
			Adds: []string{
				"invoice charged for 1.2", "invoice charged for 2.2", "invoice charged for 3.2",
				"set aside 1.2 as permanent", "set aside 1.3 as behind", "set aside 1.4 as behind",
				"set aside 2.2 as permanent", "set aside 2.3 as behind", "set aside 2.4 as behind",
				"set aside 3.2 as permanent", "set aside 3.3 as behind", "set aside 3.4 as behind",
			},
		},
	},
}

// readThroughCache journals the cached balance of account 1. Its even payments change that balance instead.
func readThroughCache(ctx context.Context, c call) error {
	if c.Account > 1 {
		return nil
	}
	if c.Number%2 == 0 {
		if err := deposit(ctx, c); err != nil {
			return err
		}
		return inbox.AfterCommit(ctx, func(context.Context) { c.Cache.Delete(c.Account) })
	}
	var balance int
	if err := c.Tx.QueryRow(ctx, `select balance from accounts where id = $1`, c.Account).Scan(&balance); err != nil {
		return err
	}
	cached, _ := c.Cache.LoadOrStore(c.Account, balance)
	return c.Journal(ctx, fmt.Sprint(cached))
}
