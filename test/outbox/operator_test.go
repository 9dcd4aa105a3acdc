package outbox_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

// setAsideForGood makes the events fail permanently, and then stops its dispatcher.
func (s *fixture) setAsideForGood(events ...outbox.Event) {
	s.failWith(func(*consumer.Message) error { return consumer.Permanent(errors.New("gone")) })
	defer s.failWith(nil)
	s.write(events...)
	defer s.run(s.dispatcher(outbox.Config{}))()
	s.awaitRows(0, "outbox")
}

func TestRetryAllKeepsTheOrderAcrossItsBatches(t *testing.T) {
	s := newFixture(t)
	s.setAsideForGood(lane("t", "d", "c", "b", "a")...)
	s.dispatch(outbox.Config{})
	_, err := s.store().RetryAll(t.Context(), failures.Filter{Subscriber: outbox.Subscriber}, failures.RetryOptions{
		BatchSize: 2, Progress: func(r failures.RetryResult) { s.awaitRows(4-int(r.Messages), "failed_messages") },
	})
	require.NoError(t, err)
	require.Equal(t, []string{"d", "c", "b", "a"}, ids(s.published()))
}

// Each batch reads all due rows, so one batch per event would take quadratic time.
func TestRetryAllOfOneKeyGoesInBatches(t *testing.T) {
	s := newFixture(t)
	all := numbers(testmain.Size(200, 10_000))
	s.setAsideForGood(lane("t", all...)...)
	_, err := s.store().RetryAll(t.Context(), failures.Filter{Subscriber: outbox.Subscriber}, failures.RetryOptions{})
	require.NoError(t, err)
	var rounds atomic.Int32
	s.dispatch(outbox.Config{Publisher: publisherFunc(func(ctx context.Context, ms []*consumer.Message) []error {
		rounds.Add(1)
		return s.Publish(ctx, ms)
	})})
	s.awaitRows(0, "failed_messages")
	require.Equal(t, all, ids(s.published()))
	require.LessOrEqual(t, int(rounds.Load()), 10)
}

// A second event with the same ID is stored with a suffix, which receivers must not see.
func TestDiscardedAndRestoredKeepsIDAndLane(t *testing.T) {
	s := newFixture(t)
	s.setAsideForGood(lane("first", "same")...)
	s.setAsideForGood(lane("second", "same")...)
	var stored string
	require.NoError(t, s.QueryRow(t.Context(), "select message_id from "+s.Schema+".failed_messages where topic = 'second'").Scan(&stored))
	require.NoError(t, s.store().Discard(t.Context(), outbox.Subscriber, stored, "by mistake"))

	_, err := s.store().RestoreAll(t.Context(), failures.Filter{IDs: []string{stored}})
	require.NoError(t, err)
	lanes := s.Int(t, "select count(event_lane) from %s.failed_messages")

	require.NoError(t, s.store().Retry(t.Context(), outbox.Subscriber, stored))
	s.dispatch(outbox.Config{})
	s.awaitRows(1, "failed_messages")
	require.Equal(t, []string{"same"}, ids(s.published()))
	require.Equal(t, 2, lanes)
}
