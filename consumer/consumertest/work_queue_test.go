package consumertest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

func TestWorkQueueRunsWhatAConsumerWould(t *testing.T) {
	t.Parallel()
	db, ctx := pgtest.New(t), t.Context()
	orders := &command.Queue{Name: "orders", Writer: outbox.Writer{Schema: db.Schema}}
	byOrder := func(order string) string { return order }
	charge, note := orders.Command("charge", byOrder), orders.Command("note", byOrder)
	elsewhere := (&command.Queue{Name: "mail", Writer: orders.Writer}).Command("note", byOrder)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema})
	require.NoError(t, err)
	defer store.Close()
	var notes []string
	errBug := errors.New("a bug")
	handler := orders.Handler(store,
		charge.Call(command.Call[string, string]{
			Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
			Do:      func(_ context.Context, _, order string) (string, error) { return "paid " + order, nil },
			Book:    func(ctx context.Context, tx pgx.Tx, _, receipt string) error { return note.Send(ctx, tx, receipt) },
		}),
		note.Handle(func(_ context.Context, _ pgx.Tx, text string) error {
			if text == "bug" {
				return errBug
			}
			notes = append(notes, text)
			return nil
		}))
	tx, err := db.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(context.Background()) }()
	work := func(sent ...error) error {
		require.NoError(t, errors.Join(sent...))
		return consumertest.WorkQueue(ctx, t, tx, orders, handler)
	}

	require.NoError(t, work(
		note.At(time.Now().Add(time.Hour)).Send(ctx, tx, "later"), note.At(time.Now().Add(-time.Hour)).Send(ctx, tx, "due"),
		charge.Send(ctx, tx, "1"), charge.Send(ctx, tx, "2"), note.WithID("x").Send(ctx, tx, "once"), elsewhere.Send(ctx, tx, "mail")))
	require.Equal(t, []string{"once", "paid 1", "paid 2", "due"}, notes)

	notes = nil
	_, err = tx.Exec(ctx, db.SQL(`update %s.outbox_scheduled set not_before = now()`))
	require.NoError(t, work(err, note.WithID("x").Send(ctx, tx, "once")))
	require.Equal(t, []string{"later"}, notes)

	require.ErrorIs(t, work(note.WithID("x").Send(ctx, tx, "changed")), consumer.ErrMismatch)
	require.ErrorIs(t, work(note.Send(ctx, tx, "bug")), errBug)
}
