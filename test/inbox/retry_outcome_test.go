package inbox_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// The runner reports a message as stored because of the outcome alone.
func TestRetryNamesWhatItHasCommitted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		constraint string // of failed_messages
		want       inboxlink.Outcome
		wantErr    error
		attempts   int
	}{
		"the failure is stored":   {"true", inboxlink.Disposed, errHandler, 4},
		"the failure is rejected": {"attempts < 4", inboxlink.DisposeFailed, consumer.ErrRefused, 3},
		"the lease is rejected":   {"unfinished = 0", inboxlink.TakeFailed, consumer.ErrRefused, 3},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, inbox.Config{})
			b.setAside(failure(sample("m1"), 0))
			b.MustExec(t, "alter table %s.failed_messages add check ("+c.constraint+")")
			res := b.RetrySession(subscriber, stubinbox.Poller{}).Retry(b.ctx, inboxlink.Limits{},
				func(context.Context, pgx.Tx, []consumer.Failure) error { return errHandler }, again)
			require.Equal(t, c.want, res.Outcome)
			require.ErrorIs(t, res.Err, c.wantErr)
			require.Equal(t, c.attempts, b.Int(t, "select attempts from %s.failed_messages"))
			b.requireIdle() // without a call of Close
		})
	}
}

func TestFailedBatchOfRetriesRunsOnlyTheBlamedMessageAlone(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for i := range 8 {
		b.setAside(failure(sample(fmt.Sprint("m", i)), 0))
	}
	for range 4 { // each has a lease, and together they indicate a backlog
		_, err := b.retry(succeed)
		require.NoError(t, err)
	}
	var blamed string
	s := b.RetrySession(subscriber, stubinbox.Poller{Blamed: func(error) string { return blamed }})
	defer s.Close(b.ctx)
	limits := inboxlink.Limits{MaxBatch: 4, More: func() bool { return true }}
	res := s.Retry(b.ctx, limits, func(_ context.Context, _ pgx.Tx, batch []consumer.Failure) error {
		blamed = batch[0].Message.ID
		return errHandler
	}, nil)
	require.Equal(t, inboxlink.BatchFailed, res.Outcome)
	require.Len(t, res.Batch, 4)
	b.requireAside(4)

	accept := func(context.Context, pgx.Tx, []consumer.Failure) error { return nil }
	res = s.Retry(b.ctx, limits, accept, nil)
	require.Len(t, res.Batch, 1)
	require.Equal(t, blamed, res.Batch[0].Message.ID)
	require.True(t, res.HasNext)
	res = s.Retry(b.ctx, limits, accept, nil)
	require.Len(t, res.Batch, 3)
	require.False(t, res.HasNext)
	b.requireAside(0)
}
