package equivalence

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/inbox"
)

// statementCases succeed for every payment.
var statementCases = []handlerCase{
	{Name: "an update that depends on the order", Handle: func(ctx context.Context, c call) error {
		return c.Exec(ctx, `update accounts set balance = 10 * balance + $2 where id = $1`, c.Account, c.Number)
	}},
	{Name: "a read and a write", Handle: readThenWrite},
	{Name: "a read and a write at repeatable read", Isolation: pgx.RepeatableRead, Handle: readThenWrite},
	{Name: "a read and a write at serializable", Isolation: pgx.Serializable, Handle: inTurn(readThenWrite, publish("booked"))},
	{Name: "a queued update, and a read of its row", Handle: func(ctx context.Context, c call) error {
		if err := inbox.Queue(c.Tx, depositSQL, c.Account, c.Number); err != nil {
			return err
		}
		return c.Exec(ctx, `insert into journal select $1, balance from accounts where id = $2`, c.ID(), c.Account)
	}},
	{Name: "a pgx batch", Handle: func(ctx context.Context, c call) error {
		var b pgx.Batch
		b.Queue(depositSQL, c.Account, c.Number)
		b.Queue(`insert into journal values ($1, 'booked')`, c.ID())
		return c.Tx.SendBatch(ctx, &b).Close()
	}},
	{Name: "a copy", Handle: func(ctx context.Context, c call) error {
		entries := pgx.CopyFromRows([][]any{{c.ID(), "debit"}, {c.ID(), "credit"}})
		_, err := c.Tx.CopyFrom(ctx, pgx.Identifier{"journal"}, []string{"payment", "entry"}, entries)
		return err
	}},
	{Name: "database/sql", Handle: func(ctx context.Context, c call) error {
		return inbox.WithSQL(ctx, c.Tx, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, depositSQL, c.Account, c.Number)
			return err
		})
	}},
	{
		Name:   "an upsert",
		Tables: `create table totals (account int primary key, numbers text)`,
		Rows:   `select totals::text from totals`,
		Handle: func(ctx context.Context, c call) error {
			return c.Exec(ctx, `insert into totals values ($1, $2) on conflict (account) do update set numbers = totals.numbers || $2`,
				c.Account, fmt.Sprint(c.Number))
		},
	},
	{
		Name:   "the value of a sequence",
		Tables: `create table invoices (id serial, payment text)`,
		Handle: func(_ context.Context, c call) error {
			if err := inbox.Queue(c.Tx, `insert into invoices (payment) values ($1)`, c.ID()); err != nil {
				return err
			}
			return inbox.Queue(c.Tx, `insert into journal select $1, payment from invoices where id = currval('invoices_id_seq')`, c.ID())
		},
	},
	{Name: "a tenant that each message sets", Handle: inTurn(setTenant, func(_ context.Context, c call) error {
		return inbox.Queue(c.Tx, `insert into journal values ($1, current_setting('app.tenant'))`, c.ID())
	})},
	{
		Name: "an audit trigger",
		Tables: `create function audit() returns trigger language plpgsql as $$ begin
				insert into journal values (new.id, old.balance || ' to ' || new.balance); return null; end $$;
			create trigger audit after update on accounts for each row execute function audit()`,
		Handle: deposit,
	},
	{Name: "a temporary table", Handle: func(ctx context.Context, c call) error {
		return c.Exec(ctx, fmt.Sprintf(`create temp table lines on commit drop as select '%s' as payment;
			insert into journal select payment, 'imported' from lines`, c.ID()))
	}},
	{Name: "a version that arrives late", Handle: func(ctx context.Context, c call) error {
		number := []int64{2, 1, 2, 3}[c.Number-1]
		stale, err := inbox.Stale(ctx, c.Tx, inbox.Version{Entity: fmt.Sprint("account/", c.Account), Number: number})
		if err != nil || stale {
			return err
		}
		return c.Journal(ctx, "applied")
	}},
	{Name: "a notification for each payment", Listens: true, Handle: func(ctx context.Context, c call) error {
		return c.Exec(ctx, `select pg_notify($1, $2)`, c.Channel, c.ID())
	}},
}

func readThenWrite(ctx context.Context, c call) error {
	var balance int
	if err := c.Tx.QueryRow(ctx, `select balance from accounts where id = $1`, c.Account).Scan(&balance); err != nil {
		return err
	}
	return c.Exec(ctx, `update accounts set balance = $2 where id = $1`, c.Account, 2*balance+c.Number)
}

func setTenant(ctx context.Context, c call) error {
	return c.Exec(ctx, `select set_config('app.tenant', $1, true)`, fmt.Sprint(c.Account))
}
