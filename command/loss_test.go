package command_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/outbox"
)

type verdict struct {
	ID       string
	approved bool
}

// Guarantee: Q3.
func TestSendRefusesAnUnexportedFieldOfAnyType(t *testing.T) {
	t.Parallel()
	app, _ := open(t)
	review := (&command.Queue{Name: "reviews"}).Command("review", command.NoKey[verdict])
	err := pgx.BeginFunc(t.Context(), app.Pool(), func(tx pgx.Tx) error { return review.Send(t.Context(), tx, verdict{"1", true}) })
	require.ErrorIs(t, err, outbox.ErrInvalid)
	require.ErrorContains(t, err, "verdict.approved")
}

// Guarantee: Q3.
func TestSendRefusesAnIntegerThatItsHandlerWouldGetRounded(t *testing.T) {
	t.Parallel()
	app, _ := open(t)
	type mail struct {
		User      int64
		Variables map[string]any
	}
	const long = int64(1<<60 + 1)
	welcome := (&command.Queue{Name: "users"}).Command("welcome", command.NoKey[mail])
	send := func(variable any) error {
		return pgx.BeginFunc(t.Context(), app.Pool(), func(tx pgx.Tx) error {
			return welcome.Send(t.Context(), tx, mail{long, map[string]any{"order": variable}})
		})
	}
	err := send(long)
	require.ErrorIs(t, err, outbox.ErrInvalid)
	require.ErrorContains(t, err, "1152921504606846977")
	for _, exact := range []any{250, int64(1 << 52), 1e18, "1152921504606846977"} {
		require.NoError(t, send(exact))
	}
}

func TestCommandNeedsAValueThatItsHandlerCanDecode(t *testing.T) {
	t.Parallel()
	app, _ := open(t)
	type wait struct{ Delay fmt.Stringer }
	sleep := (&command.Queue{Name: "waits"}).Command("sleep", command.NoKey[wait])
	err := pgx.BeginFunc(t.Context(), app.Pool(), func(tx pgx.Tx) error { return sleep.Send(t.Context(), tx, wait{time.Second}) })
	require.ErrorContains(t, err, "could not decode")
}

func TestCallWhoseResultWouldLoseAFieldDoesNotStart(t *testing.T) {
	t.Parallel()
	app, _ := open(t)
	q := &command.Queue{Name: "orders"}
	charge := q.Command("charge", payment.key)
	validate := func(call command.Call[payment, verdict]) error {
		call.Book = func(context.Context, pgx.Tx, payment, verdict) error { return nil }
		return q.Handler(app.Steps(), charge.Call(call)).(interface{ Validate() error }).Validate()
	}
	do := func(context.Context, string, payment) (verdict, error) { return verdict{}, nil }
	require.ErrorContains(t, validate(command.Call[payment, verdict]{Do: do}), "verdict.approved")

	fetch := func(context.Context, payment) (verdict, error) { return verdict{}, nil }
	require.NoError(t, validate(command.Call[payment, verdict]{Fetch: fetch}), "its result is not stored")
}

// Guarantee: Q3.
func TestHandlerCannotSendItsOwnID(t *testing.T) {
	t.Parallel()
	app, db := open(t)
	q := &command.Queue{Name: "orders", Writer: outbox.Writer{Schema: db.Schema}}
	charge := q.Command("charge", payment.key)
	other := (&command.Queue{Name: "other", Writer: q.Writer}).Command("charge", payment.key)
	work := func(next command.Command[payment]) error {
		handler := q.Handler(nil, charge.Handle(func(ctx context.Context, tx pgx.Tx, p payment) error {
			_ = next.Send(ctx, tx, p)
			return nil
		}))
		return pgx.BeginFunc(t.Context(), app.Pool(), func(tx pgx.Tx) error {
			return consumertest.Work(t.Context(), t, tx, handler, charge.WithID("1").Message(payment{Order: "1"}))
		})
	}
	require.ErrorContains(t, work(charge.WithID("1")), "would never run")
	require.NoError(t, work(charge.WithID("2")))
	require.NoError(t, work(charge))
	require.NoError(t, work(other.WithID("1")), "the same ID in another queue")
}
