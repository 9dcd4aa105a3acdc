package idempotencytest_test

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

const payoutTables = `create table accounts (id int primary key, balance int not null, payouts int not null);
	insert into accounts values (1, 1000, 0)`

// payouts is a correct service that combines savepoints, queued statements, events, a step and inbox.AfterCommit.
type payouts struct {
	t        *testing.T
	store    *steps.Store
	client   *http.Client
	notified *atomic.Int32
}

func (p payouts) pay(ctx context.Context, tx pgx.Tx, cents int) error {
	if err := p.tryBonus(ctx, tx); err != nil {
		return err
	}
	if err := inbox.QueueOne(tx, `update accounts set balance = balance - $1 where balance >= $1`, cents); err != nil {
		return err
	}
	if err := charge(ctx, p.store, p.client, "none"); err != nil {
		return err
	}
	err := inbox.WithSQL(ctx, tx, func(tx *sql.Tx) error { // like GORM's Transaction, which never releases its savepoint
		_, err := tx.ExecContext(ctx, `SAVEPOINT sp1`)
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(
		outbox.Write(ctx, tx, outbox.Event{Topic: "paid"}),
		inbox.Queue(tx, `update accounts set payouts = payouts + 1`),
		inbox.AfterCommit(ctx, func(context.Context) { p.notify(ctx) }))
}

// tryBonus registers a function in a savepoint, and rolls that back.
func (p payouts) tryBonus(ctx context.Context, tx pgx.Tx) error {
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return err
	}
	err = inbox.AfterCommit(ctx, func(context.Context) { p.t.Error("a function has survived the rollback of its savepoint") })
	return errors.Join(err, savepoint.Rollback(ctx))
}

// notify sends a request without an idempotency key, which would be a defect in the handler itself.
func (p payouts) notify(ctx context.Context) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://cache.test/purge", nil)
	if response, err := p.client.Do(request); err == nil {
		p.notified.Add(1)
		assert.NoError(p.t, response.Body.Close())
	}
}

func TestCombinedHandlerPassesConsumertest(t *testing.T) {
	t.Parallel()
	var notified atomic.Int32
	consumertest.Run(t, consumertest.Case{
		DatabaseURL: pgtest.URL(t), Setup: payoutTables, Messages: consumertest.JSON(10, 5), Strict: true,
		Ignore: []string{"double_click", "false_success"}, // the handler has no order to check, and its provider never fails
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			store, err := steps.New(e.Pool, steps.Config{})
			require.NoError(t, err)
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(payouts{t, store, e.HTTP, &notified}.pay), MaxBatch: 10}
		},
	})
	require.Positive(t, notified.Load())
}

func TestCombinedHandlerPassesIdempotencytest(t *testing.T) {
	t.Parallel()
	var notified atomic.Int32
	c := payCase
	c.DatabaseURL = pgtest.URL(t)
	c.Setup = payoutTables
	c.Strict = true
	c.Ignore = []string{"changing_event_id", "double_click", "false_success"}
	c.Handler = func(e idempotencytest.Env) http.Handler {
		store, err := steps.New(e.Pool, steps.Config{})
		require.NoError(t, err)
		service := payouts{t, store, e.HTTP, &notified}
		return e.Keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
			if err := service.pay(r.Context(), tx, 10); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	idempotencytest.Run(t, c)
	require.Positive(t, notified.Load())
}
