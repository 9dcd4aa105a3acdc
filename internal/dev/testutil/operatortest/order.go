package operatortest

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// PlaceOrder sends a request twice, and waits until the subscriber payments has charged the card and
// then failed. After a retry, the order is shipped. The workers run until the test ends.
func (s *Fixture) PlaceOrder(id string) {
	in, inboxErr := inbox.NewWithConfig(s.Pool, inbox.Config{Schema: s.Schema, Timeline: true})
	keys, keysErr := idempotency.New(s.Pool, idempotency.Config{Schema: s.Schema, Timeline: true})
	calls, callsErr := steps.New(s.Pool, steps.Config{Schema: s.Schema})
	require.NoError(s.t, errors.Join(inboxErr, keysErr, callsErr))
	s.t.Cleanup(calls.Close)
	emit := func(ctx context.Context, tx pgx.Tx, subscriber, typ string) error {
		return outbox.Write(ctx, tx, outbox.Event{Destination: subscriber, Topic: "orders", Type: typ, Key: id, Body: []byte(Repaired)})
	}
	s.subscribe(in, "shipping", func(context.Context, pgx.Tx, *consumer.Message) error { return nil })
	s.subscribe(in, "payments", func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		_, err := steps.Do(ctx, calls.Of("order", id), "charge-card", func(context.Context, string) (string, error) { return "ch_4711", nil })
		if err == nil && m.Attempt == 1 {
			return consumer.Permanent(errors.New(`book payment: there is no account "acct-4711"`))
		}
		return errors.Join(err, emit(ctx, tx, "shipping", "order.paid"))
	})
	for range 2 {
		_, err := keys.Do(s.t.Context(), idempotency.Call{Tenant: "web", Operation: "POST /orders", Key: "checkout-7f3a"},
			func(ctx context.Context, tx pgx.Tx) (idempotency.Answer, error) {
				return idempotency.Answer{Status: http.StatusCreated, ResourceID: id}, emit(ctx, tx, "payments", "order.placed")
			})
		require.NoError(s.t, err)
	}
	s.AwaitTimeline("payments")
}

// AwaitTimeline waits until a subscriber of PlaceOrder and its dispatcher have both recorded an outcome.
func (s *Fixture) AwaitTimeline(subscriber string) {
	require.Eventually(s.t, func() bool {
		return s.Int(s.t, "select count(distinct kind) from %s.timeline where name ~ $1", subscriber) == 2
	}, time.Minute, 20*time.Millisecond)
}

func (s *Fixture) subscribe(in *inbox.Inbox, name string, h consumer.HandlerFunc[pgx.Tx]) {
	const poll = 50 * time.Millisecond
	broker := memory.New()
	log := slog.New(slog.DiscardHandler)
	runner, runnerErr := consumer.New(consumer.Config[pgx.Tx]{Subscriber: name, Source: broker, Inbox: in, Handler: h, RetryPoll: poll, Logger: log})
	dispatcher, err := outbox.New(outbox.Config{Pool: s.Pool, Schema: s.Schema, Timeline: true, Destination: name,
		Publisher: memory.NewPublisher(broker), Poll: poll, Logger: log})
	require.NoError(s.t, errors.Join(runnerErr, err))
	ended := make(chan error, 1)
	go func() { ended <- consumer.RunAll(s.t.Context(), runner, dispatcher) }()
	s.t.Cleanup(func() { require.NoError(s.t, <-ended) })
}
