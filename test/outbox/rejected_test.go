package outbox_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/outbox"
)

func failingBody(body string, err error) func(*consumer.Message) error {
	return func(m *consumer.Message) error {
		if string(m.Body) == body {
			return err
		}
		return nil
	}
}

// passThreeDays makes the event id fail once more, after the last delay of the default schedule.
func (s *fixture) passThreeDays(id string) {
	s.MustExec(s.t, `update %s.failed_messages set attempts = 78, next_attempt_at = now() where message_id = $1`, id)
	s.await("the event has failed again", func() bool {
		return s.Int(s.t, `select count(*) from %s.failed_messages where message_id = $1 and attempts > 78`, id) == 1
	})
}

// Guarantee: E3.
func TestEventHoldsItsKeyUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	for name, err := range map[string]error{"rejected": brokers.Rejected(errors.New("too large")), "failed": errors.New("no such topic")} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t)
			s.editsEvents = true
			s.failWith(failingBody("created", err))
			s.write(slices.Concat(lane("orders", "created", "paid"), lane("mail", "other"))...)
			s.dispatch(outbox.Config{})
			require.Equal(t, []string{"other"}, ids(s.published()))
			s.passThreeDays("created")
			s.write(lane("orders", "shipped")...)
			require.Empty(t, s.published())

			require.NoError(t, s.store().EditAndRetry(t.Context(), outbox.Subscriber, "created", failures.Edit{Body: []byte("short")}))
			s.awaitRows(0, "failed_messages")
			require.Equal(t, []string{"created", "paid", "shipped"}, ids(s.published()))
		})
	}
}

func TestRejectedEventRequiresActionAtOnce(t *testing.T) {
	s := newFixture(t)
	s.failWith(failingBody("large", brokers.Rejected(errors.New("too large"))))
	s.write(append(lane("t", "large", "next"), outbox.Event{ID: "keyless", Topic: "t", Body: []byte("large")})...)
	s.dispatch(outbox.Config{})
	s.awaitRows(3, "failed_messages")
	s.awaitRows(1, "failed_messages where next_attempt_at > now() + '50 min'")

	backlogs, err := outbox.Status(t.Context(), s.Pool, s.Schema)
	require.NoError(t, err)
	require.EqualValues(t, 2, backlogs[0].Refused)
	gauge := pgtext.InSchema(s.Schema, status.SetAsideGaugeSQL)
	require.Equal(t, 2, s.Int(t, `select sum(n)::int from (`+gauge+`) gauge (labels, n) where labels[3] = 'for_good'`))
	report, err := status.Read(t.Context(), s.Pool, s.Schema)
	require.NoError(t, err)
	require.EqualValues(t, 2, report.Find(outbox.Subscriber).SetAside.RequireAction.N)

	require.NoError(t, s.store().Discard(t.Context(), outbox.Subscriber, "large", "obsolete"))
	s.awaitRows(1, "failed_messages")
	require.Equal(t, []string{"next"}, ids(s.published()))
}

func TestRejectedEventIsListedAndRetriedAsRequiringAction(t *testing.T) {
	s := newFixture(t)
	s.failWith(failingBody("large", brokers.Rejected(errors.New("too large"))))
	s.write(lane("t", "large", "next")...)
	s.dispatch(outbox.Config{})
	s.awaitRows(2, "failed_messages")

	forGood := failures.Filter{Subscriber: outbox.Subscriber, ForGood: true}
	page, err := s.store().List(t.Context(), forGood, failures.ListOptions{})
	require.NoError(t, err)
	require.Len(t, page.Messages, 1)
	require.Contains(t, operator.Next(page.Messages[0]), "requires action, retry in")
	groups, err := s.store().Groups(t.Context(), forGood)
	require.NoError(t, err)
	require.Len(t, groups, 1)
	require.EqualValues(t, 1, groups[0].ForGood)

	s.failWith(func(*consumer.Message) error { return nil })
	_, err = s.store().RetryAll(t.Context(), forGood, failures.RetryOptions{})
	require.NoError(t, err)
	s.awaitRows(0, "failed_messages")
	require.Equal(t, []string{"large", "next"}, ids(s.published()))
}

// webhookPublisher is a fixture whose receivers belong to others, like those of package webhook.
type webhookPublisher struct{ *fixture }

func (webhookPublisher) HasForeignReceivers() bool { return true }

// Guarantee: E3.
func TestWebhookIsGivenUpAfterThreeDays(t *testing.T) {
	s := newFixture(t)
	s.failWith(failingBody("first", errors.New("500")))
	s.write(lane("customer", "first", "second")...)
	s.dispatch(outbox.Config{Publisher: webhookPublisher{s}})
	require.Empty(t, s.published())
	s.passThreeDays("first")
	s.awaitRows(1, "failed_messages")
	require.Equal(t, []string{"second"}, ids(s.published()))
}

func TestEventWithoutAKeyIsGivenUpAfterThreeDays(t *testing.T) {
	s := newFixture(t)
	s.failWith(failingBody("lost", errors.New("no such topic")))
	s.write(outbox.Event{ID: "lost", Topic: "t", Body: []byte("lost")})
	s.dispatch(outbox.Config{})
	require.Empty(t, s.published())
	s.passThreeDays("lost")
	s.awaitRows(1, "failed_messages where next_attempt_at is null")
}

// Guarantee: E3.
func TestRejectedEventHoldsItsKeyUntilItsOwnScheduleEnds(t *testing.T) {
	s := newFixture(t)
	s.failWith(failingBody("created", brokers.Rejected(errors.New("too large"))))
	s.write(slices.Concat(lane("orders", "created", "paid"), lane("mail", "other"))...)
	s.dispatch(outbox.Config{RetryLater: []time.Duration{time.Hour}})
	require.Equal(t, []string{"other"}, ids(s.published()))

	s.MustExec(t, `update %s.failed_messages set next_attempt_at = now() where message_id = 'created'`)
	s.awaitRows(1, "failed_messages")
	require.Equal(t, []string{"paid"}, ids(s.published()))
}
