package webhook

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// returning is a verifier that describes each request with f.
func returning(f func(body []byte) Delivery) Verifier {
	return VerifierFunc(func(_ *http.Request, body []byte) (Delivery, error) { return f(body), nil })
}

var (
	withoutID = returning(func([]byte) Delivery { return Delivery{Tenant: "a/b"} })
	byContent = returning(func(body []byte) Delivery { return Delivery{Tenant: "a/b", Content: body} })
)

// book runs a consumer that inserts each body into the table bodies.
func (s *fixture) book(messageID consumer.IDFunc) (stop func()) {
	s.db.MustExec(s.t, `create table if not exists %s.bodies (body text)`)
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: s.cfg.Name, Source: s.Endpoint, Logger: s.cfg.Logger, Inbox: newInbox(s.t, s.db), MessageID: messageID, Unordered: true,
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			_, err := tx.Exec(ctx, s.db.SQL(`insert into %s.bodies values ($1)`), string(m.Body))
			return err
		}),
	})
	require.NoError(s.t, err)
	return start(s.t, runner)
}

func (s *fixture) booked() (bodies []string) {
	require.NoError(s.t, s.db.QueryRow(s.t.Context(), s.db.SQL(`select array(select body from %s.bodies order by 1)`)).Scan(&bodies))
	return bodies
}

func (s *fixture) retryAll() {
	s.db.MustExec(s.t, `update %s.failed_messages set next_attempt_at = now()`)
	poll.Equal(s.t, "the stored messages", 0, func() int { return s.db.Int(s.t, `select count(*) from %s.failed_messages`) })
}

// Guarantee: R11.
func TestDeliveriesWithoutAnIDAreAllSetAside(t *testing.T) {
	t.Parallel()
	const requests = 15 // more than a runner sets aside for a broker
	s := newFixture(t, pgtest.New(t), Config{Verifier: withoutID})
	stop := s.book(nil)
	for range requests {
		s.expect(http.StatusOK, http.Header{"Message-Id": {"chosen by the sender"}}, "id=tr_1")
	}
	s.drained()
	require.Empty(t, s.booked())
	require.Equal(t, requests, s.db.Int(t, `select count(*) from %s.failed_messages where reason = 'unidentified' and error like '%%Delivery.ID%%'`))

	stop()
	s.book(func(m *consumer.Message) (string, error) { return cmp.Or(m.ID, rand.Text()), nil })
	s.retryAll()
	require.Len(t, s.booked(), requests)
}

func TestBodyIDRepairsStoredDeliveriesWithoutADouble(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	right, wrong := newFixture(t, db, Config{Verifier: byContent}), newFixture(t, db, Config{Verifier: withoutID})
	stop := right.book(nil)
	right.expect(http.StatusOK, nil, "before")
	for _, body := range []string{"before", "twice", "twice", "after"} {
		wrong.expect(http.StatusOK, nil, body)
	}
	right.expect(http.StatusOK, nil, "after")
	right.drained()
	stop()

	right.book(BodyID)
	right.retryAll()
	right.expect(http.StatusOK, nil, "twice")
	right.drained()
	require.Equal(t, []string{"after", "before", "twice"}, right.booked())
}

func TestMismatchNamesTheSettingsOfTheVerifier(t *testing.T) {
	t.Parallel()
	s := newFixture(t, pgtest.New(t), Config{})
	s.book(nil)
	s.deliver("1", "first")
	s.deliver("1", "second")
	s.drained()
	var text string
	require.NoError(t, s.db.QueryRow(t.Context(), s.db.SQL(`select error from %s.failed_messages where reason = 'mismatch'`)).Scan(&text))
	require.Contains(t, text, "Delivery.Content")
	require.NotContains(t, text, "Config.Hash")
}

func TestEventWithAReplyIsRefused(t *testing.T) {
	t.Parallel()
	s := newFixture(t, pgtest.New(t), Config{Verifier: returning(func(body []byte) Delivery {
		return Delivery{ID: string(body), Content: []byte("any"), Reply: []byte("[accepted]")}
	})})
	s.expect(http.StatusInternalServerError, nil, "event")
	require.Equal(t, "[accepted]", s.expect(http.StatusOK, nil, ""), "a handshake")
	require.Zero(t, s.waiting())
}

func TestEachDeliveryWithNoIDIsANewMessage(t *testing.T) {
	t.Parallel()
	s := newFixture(t, pgtest.New(t), Config{Verifier: returning(func(body []byte) Delivery {
		return map[string]Delivery{
			"notice":  {NoID: true, Tenant: "a/b"},
			"ID":      {NoID: true, ID: "1"},
			"Content": {NoID: true, Content: body},
			"Reply":   {NoID: true, Reply: []byte("[accepted]")},
		}[string(body)]
	})})
	s.book(nil)
	for _, contradiction := range []string{"ID", "Content", "Reply"} {
		s.expect(http.StatusInternalServerError, nil, contradiction)
	}
	s.expect(http.StatusOK, nil, "notice")
	s.expect(http.StatusOK, nil, "notice")
	s.drained()
	require.Equal(t, []string{"notice", "notice"}, s.booked())
	require.Equal(t, 2, s.db.Int(t, `select count(*) from %s.processed_messages where message_id ~ '^ackafter-random-[A-Z2-7]{26}$'`))
}
