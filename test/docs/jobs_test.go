package docs

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
)

type invoice struct{ Tenant, Day string }

var (
	invoicing = &command.Queue{Name: "invoicing"}
	bill      = invoicing.Command("invoice", func(i invoice) string { return i.Tenant })
)

func startInvoices(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
	rows, _ := tx.Query(ctx, `select id from tenants where created_at <= $1`, tick.At)
	tenants, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return err
	}
	day := tick.At.Format(time.DateOnly) // not time.Now, because a tick can run late
	for _, tenant := range tenants {
		if err := bill.WithID(tenant+"-"+day).Send(ctx, tx, invoice{tenant, day}); err != nil {
			return err
		}
	}
	return nil
}

var remind = invoicing.Command("remind", func(i invoice) string { return i.Tenant })

func TestJobTestsHaveTheHandlerOfTheGuide(t *testing.T) {
	t.Parallel()
	handler := blocksOf(t, "docs/jobs.md", "Long work and external calls", "go")[0]
	require.Contains(t, tokens(page(t, "test/docs/jobs_test.go")), tokens(handler))
}

func TestJobHandlerAsInTheManual(t *testing.T) {
	t.Setenv("DATABASE_URL", pgtest.URL(t))

	night := time.Date(2027, 1, 13, 6, 0, 0, 0, time.UTC)
	consumertest.Run(t, consumertest.Case{
		Setup:    `create table tenants (id text primary key, created_at timestamptz); insert into tenants values ('acme', '2026-01-01')`,
		Handler:  consumer.JSON(startInvoices),
		Messages: consumertest.JSON(ackafter.Tick{At: night}, ackafter.Tick{At: night.AddDate(0, 0, 1)}),
		Strict:   true,
	})
}

func billTenant(ctx context.Context, tx pgx.Tx, i invoice) error {
	return remind.At(time.Now().Add(72*time.Hour)).Send(ctx, tx, i)
}

func remindTenant(ctx context.Context, tx pgx.Tx, i invoice) error {
	_, err := tx.Exec(ctx, `insert into reminders values ($1, $2)`, i.Tenant, i.Day)
	return err
}

func TestTickAndTimerAsInTheManual(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	pool, err := pgxpool.New(ctx, exampletest.Database(t, pgtest.URL(t)))
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	require.NoError(t, migrations.Apply(ctx, pool, migrations.Config{}))
	tx, err := pool.Begin(ctx)
	require.NoError(t, err)
	defer func() { assert.NoError(t, tx.Rollback(ctx)) }()
	_, err = tx.Exec(ctx, `create table reminders (tenant text, day text);
		create table tenants as select 'acme' as id, timestamptz '2020-01-01' as created_at`)
	require.NoError(t, err)

	handler := invoicing.Handler(nil, bill.Handle(billTenant), remind.Handle(remindTenant)) // for a Call or Notify, pass a steps.Store
	tick := consumertest.JSON(ackafter.Tick{At: time.Date(2027, 1, 13, 6, 0, 0, 0, time.UTC)})[0]
	require.NoError(t, consumertest.Work(ctx, t, tx, consumer.JSON(startInvoices), tick))
	require.NoError(t, consumertest.WorkQueue(ctx, t, tx, invoicing, handler)) // runs bill

	_, err = tx.Exec(ctx, `update ackafter.outbox_scheduled set not_before = now()`) // three days later
	require.NoError(t, err)
	require.NoError(t, consumertest.WorkQueue(ctx, t, tx, invoicing, handler)) // runs remind

	var reminded []string
	require.NoError(t, tx.QueryRow(ctx, `select array_agg(tenant || ' ' || day) from reminders`).Scan(&reminded))
	require.Equal(t, []string{"acme 2027-01-13"}, reminded)
}
