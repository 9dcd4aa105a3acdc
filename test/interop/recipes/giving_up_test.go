package recipes

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

type delivery struct {
	ID       string
	PlacedAt time.Time
}

func cancelOrder(ctx context.Context, tx pgx.Tx, o delivery) error {
	return record(ctx, tx, "canceled "+o.ID)
}

func findCourier(ctx context.Context, tx pgx.Tx, o delivery) error {
	if time.Since(o.PlacedAt) >= 10*time.Minute {
		return cancelOrder(ctx, tx, o) // nil settles the message, and frees its key
	}
	return consumer.Postpone(10*time.Second, 24*time.Hour, errors.New("no courier has accepted"))
}

// deliver starts two replicas with a handler, and writes two orders that share a key.
func (f fixture) deliver(placedAt time.Time, handle func(context.Context, pgx.Tx, delivery) error) {
	f.start(2, func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), Handler: consumer.JSON(handle),
			Configure: func(c *consumer.Config[pgx.Tx]) { c.RetryPoll = 50 * time.Millisecond }})
	})
	f.inTx(func(ctx context.Context, tx pgx.Tx) error {
		for _, id := range []string{"a", "b"} {
			body := fmt.Appendf(nil, `{"ID": %q, "PlacedAt": %q}`, id, placedAt.Format(time.RFC3339Nano))
			require.NoError(f.t, outbox.Write(ctx, tx, outbox.Event{Destination: "orders", Topic: "orders", Key: "customer", Body: body}))
		}
		return nil
	})
}

// awaitCancellations brings each retry forward until both orders are canceled.
func (f fixture) awaitCancellations() {
	poll.Equal(f.t, "the effects", []string{"canceled a", "canceled b"}, func() []string {
		f.exec(`update ackafter.failed_messages set next_attempt_at = now(), failed_at = failed_at - interval '1 hour'
			where message_id in (select message_id from ackafter.failed_messages where next_attempt_at > now() for update skip locked)`)
		return f.effects()
	})
	f.requireNoFailure()
}

func TestHandlerGivesUpAtItsDeadline(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	placedAt := time.Now().Add(2*time.Second - 10*time.Minute)
	f.deliver(placedAt, findCourier)
	poll.Equal(t, "the effects", []string{"canceled a", "canceled b"}, f.effects)
	require.GreaterOrEqual(t, time.Since(placedAt), 10*time.Minute)
	f.requireNoFailure()
}

func TestHandlerGivesUpInItsLastAttempt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.deliver(time.Now(), func(ctx context.Context, tx pgx.Tx, o delivery) error {
		if consumer.MessageFrom(ctx).Attempt >= 7 {
			return cancelOrder(ctx, tx, o)
		}
		return errors.New("the courier service has responded with 500")
	})
	f.awaitCancellations()
}
