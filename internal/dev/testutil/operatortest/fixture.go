// Package operatortest provides fixtures for tests of the CLI and the web UI: a worker that books
// payments, and failed messages.
package operatortest

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// A payment that the worker rejects, and its corrected form. The order number does not fit a float64.
const (
	Broken   = `{"order": 9007199254740993, "account": "acct-4711", "cents": 12900, "currency": "EURO"}`
	Repaired = `{"order": 9007199254740993, "account": "acct-4711", "cents": 12900, "currency": "EUR"}`
)

// Markup needs escaping in spreadsheets and HTML, and Controls in a terminal.
const (
	Markup   = `=1+1'></textarea></pre></title><script>document.title='ran'</script><img src=x>"&id=/../#%`
	Controls = "\x1b[2J\u009b\u202e\r\n"
)

// Fixture is a schema with an inbox.
type Fixture struct {
	*pgtest.DB
	t     testing.TB
	inbox *inbox.Inbox
}

// New returns a fixture in db, without messages.
func New(t testing.TB, db *pgtest.DB) *Fixture {
	t.Helper()
	in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
	require.NoError(t, err)
	return &Fixture{DB: db, t: t, inbox: in}
}

// Payment returns a message with this id and body.
func Payment(id, body string) *consumer.Message {
	return &consumer.Message{ID: id, Type: "payment.captured", Topic: "payments", Key: []byte("acct-4711"), Body: []byte(body),
		Headers: []consumer.Header{{Key: "content-type", Value: []byte("application/json")}, {Key: "producer", Value: []byte("checkout")}}}
}

type payment struct {
	Cents    int
	Currency string
}

// StartWorker runs a worker of the subscriber billing until the test ends. It returns a function that
// delivers a message, and waits until that is acknowledged.
func (s *Fixture) StartWorker() (deliver func(*consumer.Message)) {
	s.MustExec(s.t, "create table %s.bookings (cents int)")
	broker := memory.New()
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "billing", Source: broker, Inbox: s.inbox, RetryPoll: 50 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		MinKeep: 24 * time.Hour, // a test may have stored messages before the first start
		Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, p payment) error {
			if p.Currency != "EUR" {
				return consumer.Permanent(fmt.Errorf("book payment: unknown currency %q", p.Currency))
			}
			_, err := tx.Exec(ctx, s.SQL("insert into %s.bookings values ($1)"), p.Cents)
			return err
		}),
	})
	require.NoError(s.t, err)
	ended := make(chan error, 1)
	go func() { ended <- runner.Run(s.t.Context()) }()
	s.t.Cleanup(func() { require.NoError(s.t, <-ended) })
	return func(m *consumer.Message) {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		broker.Publish(m)
		require.NoError(s.t, broker.Drained(ctx))
	}
}

// RequireBooked waits until the worker has booked exactly n payments.
func (s *Fixture) RequireBooked(n int) {
	s.t.Helper()
	require.Eventually(s.t, func() bool { return s.Int(s.t, "select count(*) from %s.bookings") == n }, time.Minute, 20*time.Millisecond)
}

// SetAside stores m as a failed message with no retries left.
func (s *Fixture) SetAside(subscriber string, m *consumer.Message, reason consumer.Reason, text string) {
	s.t.Helper()
	_, err := s.inbox.SetAside(s.t.Context(), subscriber, consumer.Failure{Message: m, Reason: reason, Error: text, Attempts: 3, RetryIn: -1})
	require.NoError(s.t, err)
}

// SetAsideOvertaken stores the failed message "updated" from topic, and the message "created" from the topic
// "creations" behind it.
func (s *Fixture) SetAsideOvertaken(topic string) {
	updated := Payment("updated", "{}")
	updated.Topic = topic
	s.SetAside("billing", updated, consumer.ReasonFailed, "no such account")
	created := Payment("created", "{}")
	created.Topic = "creations"
	s.SetAside("billing", created, consumer.ReasonBehind, "waits for its key")
}

// SetAsideWithText stores a message that has text in every field.
func (s *Fixture) SetAsideWithText(text string) {
	s.SetAside(text, &consumer.Message{ID: text, Type: text, Topic: text, Key: []byte(text), Body: []byte(text), Position: text,
		Headers: []consumer.Header{{Key: text, Value: []byte(text)}}}, consumer.ReasonFailed, text)
}

// Fill stores n failed messages of 1 kB, a second apart and with no retries left. Their errors cycle
// through texts, with each # replaced by a number.
func (s *Fixture) Fill(subscriber string, n int, texts ...string) {
	s.t.Helper()
	s.MustExec(s.t, `with ids as (select i, 'evt-' || left(md5($3::text[]::text || i), 12) as id from generate_series(1, $2::int) i),
processed as (insert into %s.processed_messages (subscriber_id, message_id) select $1::text, id from ids)
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, failed_at,
	message_type, topic, body, header_keys, header_values, position)
select $1, id, 'failed', replace(($3::text[])[1 + mod(i, cardinality($3::text[]))], '#', i::text), 3, now() - i * interval '1 second',
	'order.placed', 'orders', convert_to(repeat('x', 1000), 'UTF8'), '{}', '{}', '' from ids`, subscriber, n, texts)
}

// Due returns how many messages are due.
func (s *Fixture) Due() int {
	return s.Int(s.t, "select count(*) from %s.failed_messages where next_attempt_at <= now()")
}

// AddPending inserts an unfinished event, webhook, request and step, each three hours old.
func (s *Fixture) AddPending(name string) {
	for _, sql := range []string{
		`insert into %s.outbox (aggregatetype, created_at, shard, id, type) values ($1, $2, 0, 'e1', '')`,
		`insert into %s.webhook_deliveries (source, received_at, message_time, message_id, message_type, header_keys, header_values, body)
values ($1, $2, $2, 'w1', '', '{}', '{}', '')`,
		`insert into %s.api_idempotency (idempotency_key, created_at, tenant_id, operation, request_hash, state, status_code, expires_at, key_expires_at)
values ($1, $2, '', 'POST /orders', '', 'pending', 202, now(), now())`,
		`insert into %s.steps (scope_id, started_at, busy_until, scope, step, state, call_key, revision)
values ($1, $2, $2, 'billing', 'charge', 'started', 'k1', 1)`,
	} {
		s.MustExec(s.t, sql, name, time.Now().Add(-3*time.Hour))
	}
}
