package servicetest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// Customer returns the ID of the tenant's customer whose charge is an orphan. No other row of the library has it.
func Customer(tenant string) string { return "customer-of-" + tenant + "-7d1f6c0e" }

// Payment returns the tenant's message that the service has processed. Both tenants have chosen the same event-id.
func Payment(tenant string) *consumer.Message {
	return Message(tenant, "payment")
}

// Message returns a message for [Billing], whose effect has the given name.
func Message(tenant, name string) *consumer.Message {
	return &consumer.Message{Key: []byte(tenant), Body: []byte(name), Headers: consumer.Headers{
		{Key: "tenant", Value: []byte(tenant)},
		{Key: "event-id", Value: []byte(name + "-1001")},
	}}
}

// Billing returns the service's consumer of a broker.
func Billing(source consumer.Source) ackafter.Consumer {
	return ackafter.Consumer{
		Name:    "billing",
		Source:  source,
		Handler: consumer.HandlerFunc[pgx.Tx](handle),
		Configure: func(c *consumer.Config[pgx.Tx]) {
			c.MessageID = consumer.ScopedID(consumer.HeaderID("tenant"), consumer.HeaderID("event-id"))
		},
	}
}

func handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	return record(ctx, tx, string(m.Key), string(m.Body))
}

func record(ctx context.Context, tx pgx.Tx, tenant, name string) error {
	_, err := tx.Exec(ctx, `insert into effects values ($1, $2)`, tenant, name)
	return err
}

var errProvider = errors.New("the provider has responded with 500")

// LeaveWork runs the service, and stops it with this history for each tenant:
//
//   - The message [Payment] is processed, and a request has committed with its charge.
//   - A command has failed, and waits for its retry.
//   - A timer is not due yet.
//   - A request has charged a card and rolled back, which leaves an orphan.
func (s *Service) LeaveWork() {
	s.t.Helper()
	app := s.open()
	defer app.Close()
	for _, tenant := range Tenants() {
		require.NoError(s.t, pgx.BeginFunc(s.t.Context(), app.Pool(), func(tx pgx.Tx) error {
			return outbox.Write(s.t.Context(), tx, command(tenant, "credit", time.Time{}), command(tenant, "expiry", time.Now().Add(time.Hour)))
		}))
	}
	keys := s.keys(app)
	for _, tenant := range Tenants() {
		require.NoError(s.t, s.checkOut(app, keys, tenant, "order-1001", nil))
		require.ErrorIs(s.t, s.checkOut(app, keys, tenant, Customer(tenant), errProvider), errProvider)
	}
	s.drain(app, Tenants(), func(context.Context, pgx.Tx, *consumer.Message) error { return errProvider }, func() bool {
		return len(s.Strings(`select id from {schema}.outbox`)) == 0
	})
}

// RequireIntact requires that the service has the data and the work of exactly these tenants. It repeats their
// message and their request, finishes their work, and requires that everything has taken effect once.
func (s *Service) RequireIntact(tenants ...string) {
	s.t.Helper()
	s.RequireOrders(tenants...)
	s.Exec(`update {schema}.failed_messages set next_attempt_at = now() where reason = 'failed'`)
	s.Exec(`update {schema}.outbox_scheduled set not_before = now()`)
	app := s.open()
	defer app.Close()
	s.refundOrphans(app)
	keys := s.keys(app)
	var want []string
	for _, tenant := range tenants {
		require.NoError(s.t, s.checkOut(app, keys, tenant, "order-1001", nil))
		for _, name := range []string{"payment", "checkout", "credit", "expiry", "refund"} {
			want = append(want, tenant+" "+name)
		}
	}
	s.drain(app, tenants, handle, func() bool {
		return len(s.Strings(`select id from {schema}.outbox union all select id from {schema}.outbox_scheduled
			union all select message_id from {schema}.failed_messages where subscriber_id = 'orders'`)) == 0
	})
	// Tests may add effects with other names.
	got := s.Strings(`select tenant || ' ' || name from effects where name in ('payment', 'checkout', 'credit', 'expiry', 'refund')`)
	require.ElementsMatch(s.t, want, got)
}

// RequireOrders requires that the service's own table has the unchanged rows of exactly these tenants.
func (s *Service) RequireOrders(tenants ...string) {
	s.t.Helper()
	var want []string
	for _, tenant := range tenants {
		want = append(want, tenant+" 1001 2500")
	}
	require.ElementsMatch(s.t, want, s.Strings(`select concat_ws(' ', tenant, number, amount) from orders`))
}

func command(tenant, name string, notBefore time.Time) outbox.Event {
	return outbox.Event{
		ID: tenant + "/" + name + "-1001", Destination: "orders", Topic: "orders", Key: tenant, Body: []byte(name), NotBefore: notBefore,
	}
}

func (s *Service) open() *ackafter.App {
	s.t.Helper()
	app, err := ackafter.Open(s.t.Context(), s.Config())
	require.NoError(s.t, err)
	return app
}

func (s *Service) keys(app *ackafter.App) *idempotency.Keys {
	s.t.Helper()
	keys, err := app.Keys(idempotency.Config{})
	require.NoError(s.t, err)
	return keys
}

// checkOut makes a request that charges a card, and then ends with outcome.
func (s *Service) checkOut(app *ackafter.App, keys *idempotency.Keys, tenant, key string, outcome error) error {
	call := idempotency.Call{Tenant: tenant, Operation: "checkout", Key: key}
	_, err := keys.Do(s.t.Context(), call, func(ctx context.Context, tx pgx.Tx) (idempotency.Answer, error) {
		if err := record(ctx, tx, tenant, "checkout"); err != nil {
			return idempotency.Answer{}, err
		}
		charge := func(context.Context, string) (string, error) { return tenant + " " + key, nil }
		if _, err := steps.Do(ctx, app.Steps().FromContext(ctx), "charge", charge); err != nil {
			return idempotency.Answer{}, err
		}
		return idempotency.Answer{Status: 201}, outcome
	})
	return err
}

func (s *Service) refundOrphans(app *ackafter.App) {
	s.t.Helper()
	refund := func(ctx context.Context, _, charge string) error {
		tenant, _, _ := strings.Cut(charge, " ")
		return pgx.BeginFunc(ctx, s.Pool, func(tx pgx.Tx) error { return record(ctx, tx, tenant, "refund") })
	}
	require.NoError(s.t, app.Steps().UndoOrphans(s.t.Context(), 0, func(ctx context.Context, o steps.Orphan) error {
		return steps.Undo(ctx, o.Scope, o.Step, refund)
	}))
}

// drain delivers the tenants' payments, and runs the app until they are settled and done returns true.
func (s *Service) drain(app *ackafter.App, tenants []string, onCommand consumer.HandlerFunc[pgx.Tx], done func() bool) {
	s.t.Helper()
	payments := memory.New()
	for _, tenant := range tenants {
		payments.Publish(Payment(tenant))
	}
	app.Consume(Billing(payments))
	app.Consume(ackafter.Consumer{
		Name:      "orders",
		Source:    app.Local("orders"),
		Handler:   onCommand,
		Configure: func(c *consumer.Config[pgx.Tx]) { c.Attempts = 1 },
	})

	ctx, cancel := context.WithTimeout(s.t.Context(), poll.Timeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		defer cancel()
		assert.NoError(s.t, app.Run(ctx))
	})
	require.NoError(s.t, payments.Drained(ctx))
	poll.Until(s.t, "the commands are settled", done)
}
