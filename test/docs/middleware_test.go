package docs

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func withTenant(next consumer.Handler[pgx.Tx]) consumer.Handler[pgx.Tx] {
	return consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if _, err := tx.Exec(ctx, `select set_config('app.tenant', $1, true)`, m.Headers.Get("tenant")); err != nil {
			return err
		}
		return next.Handle(ctx, tx, m)
	})
}

func TestMiddlewareAsInTheManual(t *testing.T) {
	t.Parallel()
	blocks := blocksOf(t, "docs/app.md", "Middleware", "go")
	require.Len(t, blocks, 2)
	for _, block := range blocks {
		require.Contains(t, strings.ReplaceAll(page(t, "test/docs/middleware_test.go"), "\t", ""), strings.ReplaceAll(block, "\t", ""))
	}

	db := pgtest.New(t)
	db.MustExec(t, "create table %s.ledger (tenant text)")
	app, err := ackafter.Open(t.Context(), ackafter.Config{DatabaseURL: pgtest.URL(t), Schema: db.Schema, Keep: time.Hour})
	require.NoError(t, err)
	t.Cleanup(app.Close)
	payments := memory.New()
	payments.Publish(&consumer.Message{ID: "1", Headers: consumer.Headers{{Key: "tenant", Value: []byte("acme")}}})
	app.Consume(ackafter.Consumer{
		Name:   "billing",
		Source: payments,
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
			return inbox.ExecOne(ctx, tx, db.SQL("insert into %s.ledger values (current_setting('app.tenant'))"))
		}),
		Configure: func(c *consumer.Config[pgx.Tx]) { c.Middleware = append(c.Middleware, withTenant) },
	})
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, app.Run(t.Context())) })
	t.Cleanup(running.Wait)
	poll.Until(t, "the payment is booked", func() bool { return db.Int(t, "select count(*) from %s.ledger where tenant = 'acme'") == 1 })
}
