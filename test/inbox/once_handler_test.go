package inbox_test

import (
	"context"
	stdsql "database/sql"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// A handler that keeps the call of Once from an earlier loop would find the inbox's own record, and
// skip every message as a duplicate.
func TestOnceRejectsTheMessageOfItsHandler(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	check := func(ctx context.Context, tx pgx.Tx, id string) error {
		own := inbox.Delivery{Subscriber: subscriber, ID: id}
		_, err := inbox.Once(ctx, tx, own)
		assert.ErrorContains(t, err, "remove the call", id)
		_, err = inbox.Once(b.ctx, tx, inbox.Delivery{Subscriber: subscriber, ID: id, Schema: b.Schema})
		assert.ErrorContains(t, err, "remove the call", "%s with another context", id)
		err = inbox.WithSQL(ctx, tx, func(tx *stdsql.Tx) error {
			_, err := inbox.OnceSQL(ctx, tx, own)
			return err
		})
		assert.ErrorContains(t, err, "remove the call", "%s with database/sql", id)

		for _, other := range []inbox.Delivery{{Subscriber: "other", ID: id}, {Subscriber: subscriber, ID: id + "/item"}} {
			verdict, err := inbox.Once(ctx, tx, other)
			assert.NoError(t, err)
			assert.Equal(t, consumer.Processed, verdict, other)
		}
		return nil
	}

	_, err := b.process(func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
		return check(ctx, tx, fresh[0].ID)
	}, message("alone", "a"))
	require.NoError(t, err)

	_, err = b.process(func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
		return check(ctx, tx, fresh[1].ID)
	}, message("first", "a"), message("second", "a"))
	require.NoError(t, err)

	_, err = b.Inbox.SetAside(b.ctx, subscriber, consumer.Failure{Message: message("retried", "a"), Reason: consumer.ReasonFailed})
	require.NoError(t, err)
	f, err := stubinbox.RetryOne(b.ctx, b.Inbox, subscriber,
		func(ctx context.Context, tx pgx.Tx, f consumer.Failure) error { return check(ctx, tx, f.Message.ID) },
		func(*consumer.Failure, error, func() error) inboxlink.Disposition { return inboxlink.Undone })
	require.NoError(t, err)
	require.NotNil(t, f)
}
