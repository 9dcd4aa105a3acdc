package docs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"strings"
	"sync"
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
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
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

// registerInvoices adds a nightly job, whose commands each schedule a reminder.
func registerInvoices(app *ackafter.App) {
	app.Every(ackafter.Periodic{
		Name: "invoices", Consumer: "billing-jobs", Interval: 24 * time.Hour, CatchUp: 7 * 24 * time.Hour, Handler: consumer.JSON(startInvoices),
	})
	app.Handle(invoicing,
		bill.Handle(func(ctx context.Context, tx pgx.Tx, i invoice) error {
			return remind.WithID(i.Tenant+"-"+i.Day).At(time.Now().Add(72*time.Hour)).Send(ctx, tx, i)
		}),
		remind.Handle(func(ctx context.Context, tx pgx.Tx, i invoice) error {
			_, err := tx.Exec(ctx, `insert into reminders values ($1, $2)`, i.Tenant, i.Day)
			return err
		}))
}

func TestTickAndTimerAsInTheManual(t *testing.T) {
	t.Parallel()
	schema := "test_" + strings.ToLower(rand.Text())
	app, err := ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL: pgtest.URL(t), Keep: 30 * 24 * time.Hour, Schema: schema, SkipSignalHandling: true,
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = schema },
	})
	require.NoError(t, err)
	t.Cleanup(app.Close)
	t.Cleanup(func() { _, _ = app.Pool().Exec(context.Background(), "drop schema "+schema+" cascade") })
	_, err = app.Pool().Exec(t.Context(), `create table reminders (tenant text, day text);
		create table tenants as select 'acme' as id, timestamptz '2020-01-01' as created_at`)
	require.NoError(t, err)

	registerInvoices(app) // as in your main function, with the real calendar
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, app.Run(t.Context())) })
	t.Cleanup(running.Wait)

	ctx, writer := t.Context(), outbox.Writer{Schema: schema}
	body, err := json.Marshal(ackafter.Tick{At: time.Date(2026, 1, 13, 6, 0, 0, 0, time.UTC)})
	require.NoError(t, err)
	require.NoError(t, pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error {
		return writer.Write(ctx, tx, outbox.Event{Destination: "billing-jobs", Topic: "invoices", Key: "invoices", Body: body})
	}))
	consumertest.Inbox{DB: app.Pool(), Schema: schema, Subscriber: "invoicing"}.RequireProcessed(t, "invoice-acme-2026-01-13")

	require.NoError(t, pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error {
		found, err := writer.Reschedule(ctx, tx, "remind-acme-2026-01-13", time.Time{}) // due at once
		assert.True(t, found, "the invoice has a timer")
		return err
	}))
	consumertest.Inbox{DB: app.Pool(), Schema: schema, Subscriber: "invoicing"}.RequireProcessed(t, "remind-acme-2026-01-13")

	var reminded []string
	require.NoError(t, app.Pool().QueryRow(ctx, `select array_agg(tenant || ' ' || day) from reminders`).Scan(&reminded))
	require.Equal(t, []string{"acme 2026-01-13"}, reminded)
}
