package outbox_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

// Guarantee: E4.
func TestFailingEventBlocksOnlyItsKey(t *testing.T) {
	s := newFixture(t)
	s.failWith(func(m *consumer.Message) error {
		if m.ID == "head" {
			return consumer.RetryAfter(time.Hour, errors.New("down"))
		}
		return nil
	})
	behind := numbers(testmain.Size(300, 10_000))
	s.write(slices.Concat(lane("down", "head"), lane("down", behind...), lane("up", "free"))...)
	s.dispatch(outbox.Config{BatchSize: 100})
	require.Equal(t, []string{"free"}, ids(s.published()))
	s.awaitRows(1, "failed_messages where next_attempt_at > now() + '50 min'")

	require.NoError(t, s.store().Retry(t.Context(), outbox.Subscriber, "7"), "which must not let it overtake")
	require.NoError(t, s.store().Discard(t.Context(), outbox.Subscriber, "head", "obsolete"))
	s.awaitRows(0, "failed_messages")
	require.Equal(t, behind, ids(s.published()))
}

func TestSetAsideAfterTheLastAttemptAndEdited(t *testing.T) {
	s := newFixture(t)
	s.editsEvents = true
	s.failWith(func(m *consumer.Message) error {
		if string(m.Body) == "bad" {
			return errors.New("unreadable")
		}
		return nil
	})
	s.write(lane("t", "bad", "next")...)
	s.dispatch(outbox.Config{RetryLater: fastRetries()[:2]})
	s.awaitRows(0, "outbox")
	s.awaitRows(1, "failed_messages")
	m, err := s.store().Get(t.Context(), outbox.Subscriber, "bad")
	require.NoError(t, err)
	require.Equal(t, []any{3, "unreadable", true}, []any{m.Attempts, m.Error, m.ForGood()})

	require.NoError(t, s.store().EditAndRetry(t.Context(), outbox.Subscriber, "bad", failures.Edit{Body: []byte("good")}))
	s.awaitRows(0, "processed_messages")
	require.Equal(t, []string{"next", "bad"}, ids(s.published()))
}

func TestStatusOfTwoDestinations(t *testing.T) {
	s := newFixture(t)
	s.failWith(func(m *consumer.Message) error {
		if m.ID == "refused" {
			return consumer.Permanent(errors.New("never"))
		}
		return errors.New("later")
	})
	for _, e := range lane("t", "refused", "failed", "behind") {
		s.write(e)
		e.Destination = "hooks"
		s.write(e)
	}
	s.dispatch(outbox.Config{Destination: "hooks"})
	s.awaitRows(3, "failed_messages where subscriber_id = 'ackafter.outbox/hooks'")
	got, err := outbox.Status(t.Context(), s.Pool, s.Schema)
	require.NoError(t, err)
	for i := range got {
		require.WithinDuration(t, time.Now(), got[i].Oldest, time.Hour)
		got[i].Oldest = time.Time{}
	}
	require.Equal(t, []outbox.Backlog{{Topic: "t", Waiting: 3}, {Destination: "hooks", Topic: "t", Retrying: 2, Refused: 1}}, got)
}

func TestBinaryKeySurvivesARetry(t *testing.T) {
	s := newFixture(t)
	s.failWith(func(m *consumer.Message) error {
		if m.ID == "0" && m.Attempt == 1 {
			return errors.New("later")
		}
		return nil
	})
	const key = "\x00\xff"
	s.write(outbox.Event{ID: "0", Topic: "t", Key: key}, outbox.Event{ID: "1", Topic: "t", Key: key})
	s.dispatch(outbox.Config{RetryLater: fastRetries()})
	s.awaitRows(0, "outbox")
	s.awaitRows(0, "failed_messages")
	ms := s.published()
	require.Equal(t, numbers(2), ids(ms))
	for _, m := range ms {
		require.Equal(t, key, string(m.Key))
		require.Empty(t, m.Headers)
	}
}
