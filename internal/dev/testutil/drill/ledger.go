package drill

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/migrations"
)

// ledger is a double-entry ledger. It shares its schema with the inbox tables.
type ledger struct{ schema string }

// sql fills in the schema's name.
func (l ledger) sql(s string) string {
	return strings.ReplaceAll(s, "$schema", pgx.Identifier{l.schema}.Sanitize())
}

// create creates the tables. entries deliberately has no unique key, which would prevent the double
// bookings that the audit looks for.
func (l ledger) create(ctx context.Context, pool *pgxpool.Pool) error {
	if err := migrations.Apply(ctx, pool, migrations.Config{Schema: l.schema}); err != nil {
		return err
	}
	for _, statement := range []string{
		`create table $schema.accounts (id int primary key, balance bigint not null)`,
		`create table $schema.entries (order_id text not null, account int not null, cents bigint not null,
			attempt int not null, booked_at timestamptz not null default clock_timestamp())`,
	} {
		if _, err := pool.Exec(ctx, l.sql(statement)); err != nil {
			return err
		}
	}
	_, err := pool.Exec(ctx, l.sql(`insert into $schema.accounts select id, 0 from generate_series(0, $1::int - 1) id`), accounts)
	return err
}

func (l ledger) drop(ctx context.Context, pool *pgxpool.Pool) error {
	_, err := pool.Exec(ctx, l.sql(`drop schema if exists $schema cascade`))
	return err
}

// aside returns how many orders wait in failed_messages.
func (l ledger) aside(ctx context.Context, pool *pgxpool.Pool) (n int, err error) {
	err = pool.QueryRow(ctx, l.sql(`select count(*) from $schema.failed_messages`)).Scan(&n)
	return n, err
}

// handler returns a function that books an order, directly or through inbox.Queue.
func (l ledger) handler(queued bool) func(context.Context, pgx.Tx, Order) error {
	return func(ctx context.Context, tx pgx.Tx, o Order) error {
		attempt := consumer.MessageFrom(ctx).Attempt
		if !queued {
			return l.apply(ctx, tx, o, attempt)
		}
		return l.statements(o, attempt, func(sql string, args ...any) error { return inbox.Queue(tx, sql, args...) })
	}
}

// apply books one order in one round trip.
func (l ledger) apply(ctx context.Context, tx pgx.Tx, o Order, attempt int) error {
	var b pgx.Batch
	_ = l.statements(o, attempt, func(sql string, args ...any) error {
		b.Queue(sql, args...)
		return nil
	})
	return tx.SendBatch(ctx, &b).Close()
}

// statements sends an order's two entries and two balance updates. Accounts are locked in ascending
// order, so single orders cannot deadlock. Batches can, and are then retried.
func (l ledger) statements(o Order, attempt int, send func(sql string, args ...any) error) error {
	move := func(account int, cents int64) error {
		return send(l.sql(`update $schema.accounts set balance = balance + $2 where id = $1`), account, cents)
	}
	first := o.From
	second := o.To
	cents := -o.Cents
	if o.From > o.To {
		first = o.To
		second = o.From
		cents = o.Cents
	}
	return errors.Join(
		send(l.sql(`insert into $schema.entries (order_id, account, cents, attempt) values ($1, $2, -$4::bigint, $5), ($1, $3, $4, $5)`),
			o.ID, o.From, o.To, o.Cents, attempt),
		move(first, cents),
		move(second, -cents),
	)
}
