package inbox_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func TestRemovalSparesOtherRecords(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	b.MustExec(t, "insert into %s.processed_messages (subscriber_id, message_id) values ('other', 'm1'), ($1, 'm2')", subscriber)
	_, _ = stubinbox.RetryOne(b.ctx, b.Inbox, subscriber,
		func(context.Context, pgx.Tx, consumer.Failure) error { return errHandler },
		func(_ *consumer.Failure, _ error, remove func() error) inboxlink.Disposition {
			require.NoError(t, remove())
			return inboxlink.Removed
		})
	b.requireAside(0)
	require.Equal(t, 2, b.Processed(t))
}

// Claim may replace a copy of its message that only waits behind its key, but no other row.
func TestClaimOfADuplicateDeletesNoMessage(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	b.setAside(failure(sample("m2"), 0))
	_, err := b.SetAside(b.ctx, "other", failure(sample("m1"), 0))
	require.NoError(t, err)
	b.MustExec(t, "update %s.failed_messages set reason = 'behind' where subscriber_id = 'other' or message_id = 'm2'")
	require.NoError(t, pgx.BeginFunc(b.ctx, b.DB, func(tx pgx.Tx) error {
		verdict, err := b.Claim(b.ctx, tx, subscriber, sample("m1"))
		require.Equal(t, consumer.Duplicate, verdict)
		return err
	}))
	require.Equal(t, 3, b.Int(t, "select count(*) from %s.failed_messages"))
}
