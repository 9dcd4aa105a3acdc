// Package storedtest checks that a message from failed_messages reads like its live delivery.
//
// It is not part of package brokertest, because it needs PostgreSQL, and because another adapter may keep less.
package storedtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Subject is a kind of source.
type Subject struct {
	// New returns an empty subscription. Only its Source and Publish are used.
	New func(t *testing.T) brokertest.Harness
	// OwnID is the ID function for messages whose producer sends no ID. It is nil if the source has none.
	OwnID consumer.IDFunc
	// Raw describes the part of Message.Raw that the source restores. It is nil if the source restores none.
	Raw func(m *consumer.Message) string
}

// Run compares the fields, Raw and the IDs of a message that is delivered, stored and retried.
func Run(t *testing.T, s Subject) {
	t.Run("a retry reads like the delivery", func(t *testing.T) {
		t.Parallel()
		s.testRetry(t)
	})
	t.Run("a corrected MessageID finds the delivery's ID", func(t *testing.T) {
		t.Parallel()
		s.testCorrectedID(t)
	})
}

// headerID holds an ID that every broker can carry.
const headerID = "payment-id"

func payment() *consumer.Message {
	return &consumer.Message{
		ID:      "payment-1",
		Type:    "order.paid",
		Key:     []byte("account-7"),
		Body:    []byte(`{"note": "größer & <more>"}`),
		Headers: consumer.Headers{{Key: headerID, Value: []byte("payment-1")}, {Key: "tenant", Value: []byte("two words")}},
		Time:    time.Now().Truncate(time.Second).Add(123456789).In(time.FixedZone("", 5*3600+45*60)),
	}
}

// reading is what a handler or an ID function can learn from a message. Attempt, Redelivered and Hash are
// documented to differ.
type reading struct {
	Type, Topic, Position string
	Key, Body             string
	Headers               string
	Time                  string
	Raw                   string
	OwnID                 string
}

func (s Subject) read(m *consumer.Message) reading {
	r := reading{
		Type:     m.Type,
		Topic:    m.Topic,
		Position: m.Position,
		Key:      string(m.Key),
		Body:     string(m.Body),
		Headers:  fmt.Sprintf("%q", m.Headers),
		Time:     m.Time.Format(time.RFC3339Nano),
	}
	if s.Raw != nil && m.Raw != nil {
		r.Raw = s.Raw(m)
	}
	if s.OwnID != nil {
		id, err := s.OwnID(m)
		r.OwnID = fmt.Sprint(id, err)
	}
	return r
}

func (s Subject) testRetry(t *testing.T) {
	h := s.New(t)
	db := pgtest.New(t)
	require.NoError(t, h.Publish(t.Context(), payment()))
	readings := make(chan reading, 2)
	consume(t, db, h.Source, consumer.HeaderID(headerID), func(m *consumer.Message) error {
		assert.Equal(t, "payment-1", m.ID)
		offer(readings, s.read(m))
		if m.Attempt == 1 {
			return errors.New("not yet")
		}
		return nil
	})
	live := receive(t, readings)
	if s.Raw != nil {
		require.NotEmpty(t, live.Raw)
	}
	require.Equal(t, live, receive(t, readings))
}

func (s Subject) testCorrectedID(t *testing.T) {
	h := s.New(t)
	db := pgtest.New(t)
	require.NoError(t, h.Publish(t.Context(), payment()))
	corrected := s.OwnID
	if corrected == nil {
		corrected = consumer.ScopedID(consumer.HeaderID("tenant"), consumer.BrokerID)
	}
	liveIDs := make(chan string, 1)
	wrong := func(m *consumer.Message) (string, error) {
		id, _ := corrected(m)
		offer(liveIDs, id)
		return "", consumer.ErrNoID
	}
	handledIDs := make(chan string, 1)
	handle := func(m *consumer.Message) error {
		offer(handledIDs, m.ID)
		return nil
	}
	stop := consume(t, db, h.Source, wrong, handle)
	poll.Equal(t, "the message is stored", 1, func() int { return db.Int(t, `select count(*) from %s.failed_messages`) })
	stop()

	db.MustExec(t, `update %s.failed_messages set next_attempt_at = now()`)
	consume(t, db, h.Source, corrected, handle)
	poll.Equal(t, "the stored message has run", 0, func() int { return db.Int(t, `select count(*) from %s.failed_messages`) })
	require.Equal(t, receive(t, liveIDs), receive(t, handledIDs))
}

// consume runs a consumer that stores a message after its first failure, until stop is called or the test ends.
func consume(t *testing.T, db *pgtest.DB, source consumer.Source, id consumer.IDFunc, handle func(*consumer.Message) error) (stop func()) {
	in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
	require.NoError(t, err)
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "billing",
		Source:     source,
		Inbox:      in,
		Handler:    consumer.HandlerFunc[pgx.Tx](func(_ context.Context, _ pgx.Tx, m *consumer.Message) error { return handle(m) }),
		MessageID:  id,
		Unordered:  true, // which queues without order require
		Attempts:   1,
		RetryLater: []time.Duration{time.Millisecond},
		RetryPoll:  20 * time.Millisecond,
		Logger:     slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := runner.Run(ctx); ctx.Err() == nil {
			assert.NoError(t, err)
		}
	}()
	stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return stop
}

// offer drops v if c is full.
func offer[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}

func receive[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	poll.Until(t, "the message is read", func() bool { return len(c) > 0 })
	return <-c
}
