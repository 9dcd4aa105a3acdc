package rewindtest

import (
	"context"
	"log/slog"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

// startDownstream starts a dispatcher for f's outbox, and another service that books its events. That
// service has its own topic and tables, which never go back in time. It deduplicates by event ID.
func (f *fixture) startDownstream() *fixture {
	downstream := newFixture(f.t, f.newSource, pgtest.URL(f.t))
	downstream.start(func(c *consumer.Config[pgx.Tx]) { c.MessageID = consumer.HeaderID("id") })

	quiet := slog.New(slog.DiscardHandler)
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: f.Brokers})
	require.NoError(f.t, err)
	dispatcher, err := outbox.New(outbox.Config{Pool: f.pool, Schema: f.db.Schema, Publisher: publisher, Workers: 1, Logger: quiet})
	require.NoError(f.t, err)
	var running sync.WaitGroup
	running.Go(func() {
		if err := dispatcher.Run(f.t.Context()); err != nil {
			f.t.Error("dispatcher:", err)
		}
	})
	f.t.Cleanup(running.Wait)
	return downstream
}

// withEvents makes the handler also write an event for downstream.
func (f *fixture) withEvents(downstream *fixture) option {
	return func(c *consumer.Config[pgx.Tx]) {
		c.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if err := f.book(ctx, tx, m); err != nil {
				return err
			}
			return outbox.Writer{Schema: f.db.Schema}.Write(ctx, tx, outbox.Event{Topic: downstream.Name, Key: string(m.Key), Body: m.Body})
		})
	}
}

func (f *fixture) awaitEmptyOutbox() {
	f.t.Helper()
	poll.Until(f.t, "every event is published", func() bool { return f.db.Int(f.t, "select count(*) from %s.outbox") == 0 })
}
