package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/retention"
)

var errFailing = errors.New("this order fails")

// keep is the retention period of the cases that have a cleaner.
const keep = 30 * 24 * time.Hour

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

// runRunner runs a runner from consumer.New.
func (w *work) runRunner(ctx context.Context, b broker) error {
	source, id, err := b.source(w.Queue)
	if err != nil {
		return err
	}
	in, err := inbox.NewWithConfig(w.pool, inbox.Config{Schema: w.Schema})
	if err != nil {
		return err
	}
	cfg := consumer.Config[pgx.Tx]{
		Subscriber: subscriber,
		Source:     meteredSource{source, w},
		Inbox:      in,
		MessageID:  id,
		MaxBatch:   w.Case.MaxBatch,
		Workers:    w.workersPerStream(),
		Rewind:     w.Case.Rewind,
		Logger:     quiet(),
	}
	if w.Case.Handler == styleBatch {
		cfg.Batch = consumer.BatchHandlerFunc[pgx.Tx](w.handleSetBased)
	} else {
		cfg.Handler = consumer.JSON(w.handle)
	}
	if w.Case.Stored {
		cfg.Observer.Settled = w.countRetries
		cfg.RetryPoll = 100 * time.Millisecond // only shortens the wait before the timed part of a turn
	}
	var parts []consumer.Runnable
	if w.Case.Ordered {
		cfg.KeepOrder = true
		cfg.Horizon = keep / 2
		cleaner, err := retention.New(retention.Config{Pool: w.pool, Schema: w.Schema, Keep: keep, Logger: quiet()})
		if err != nil {
			return err
		}
		parts = append(parts, cleaner)
	}
	runner, err := consumer.New(cfg)
	if err != nil {
		return err
	}
	return consumer.RunAll(ctx, append(parts, runner)...)
}

// runApp runs an app with its defaults.
func (w *work) runApp(ctx context.Context, b broker) error {
	source, _, err := b.source(w.Queue)
	if err != nil {
		return err
	}
	cfg := ackafter.Config{Schema: w.Schema, Keep: keep, Logger: quiet()}
	if w.Case.Connections > 0 {
		cfg.Pool = w.pool
	} else {
		cfg.DatabaseURL = os.Getenv("DATABASE_URL")
		cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.DialFunc = w.wire.wrap(c.ConnConfig.DialFunc) }
	}
	app, err := ackafter.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer app.Close()
	app.Consume(ackafter.Consumer{
		Name:     subscriber,
		Source:   meteredSource{source, w},
		Handler:  consumer.JSON(w.handle),
		Workers:  w.workersPerStream(),
		MaxBatch: w.Case.MaxBatch,
	})
	return app.Run(ctx)
}

func (w *work) workersPerStream() int {
	return cmp.Or(w.Case.Concurrency, w.Case.Workers/w.Case.lanes())
}

func (w *work) handle(ctx context.Context, tx pgx.Tx, o order) error {
	if w.broken.Load() || (o.Fail && w.Case.Refused) {
		return consumer.Permanent(errFailing)
	}
	switch w.Case.Handler {
	case styleQueue:
		return inbox.Queue(tx, w.sql.update, o.Account, o.Amount)
	case styleQueueOne:
		return inbox.QueueOne(tx, w.sql.update, o.Account, o.Amount)
	}
	_, err := tx.Exec(ctx, w.sql.update, o.Account, o.Amount)
	if err == nil && o.Fail {
		return consumer.Permanent(errFailing)
	}
	return err
}

func (w *work) handleSetBased(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
	ids := make([]int, len(ms))
	amounts := make([]int, len(ms))
	for i, m := range ms {
		o, err := consumer.DecodeJSON[order](m)
		if err != nil {
			return consumer.Blame(m, err)
		}
		ids[i] = o.Account
		amounts[i] = o.Amount
	}
	_, err := tx.Exec(ctx, w.sql.updateAll, ids, amounts)
	return err
}

// countRetries meters the messages of a stored backlog, which are not acknowledged a second time.
func (w *work) countRetries(_ context.Context, settlements []consumer.Settlement) {
	n := 0
	for _, s := range settlements {
		if s.Retried && s.Verdict == consumer.Processed {
			n++
		}
	}
	if n > 0 {
		w.meter.add(n)
	}
}

// meteredSource passes messages through the gate, and counts acknowledgements, which follow the commit.
type meteredSource struct {
	consumer.Source
	work *work
}

// Unwrap exposes the optional interfaces of the source.
func (s meteredSource) Unwrap() consumer.Source { return s.Source }

// Run implements consumer.Source.
func (s meteredSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return s.Source.Run(ctx, func(ctx context.Context, stream consumer.Stream) error {
		return serve(ctx, &meteredStream{Stream: stream, work: s.work})
	})
}

type meteredStream struct {
	consumer.Stream
	work    *work
	waiting []*consumer.Message // at the gate
}

// Next implements consumer.Stream.
func (s *meteredStream) Next(ctx context.Context, limit int) ([]*consumer.Message, error) {
	if len(s.waiting) == 0 {
		ms, err := s.Stream.Next(ctx, limit)
		if err != nil {
			return nil, err
		}
		s.waiting = ms
	}
	account, err := strconv.Atoi(string(s.waiting[0].Key))
	if err != nil {
		return nil, err
	}
	n, err := s.work.gate.pass(ctx, account, min(limit, len(s.waiting)))
	if err != nil {
		return nil, err
	}
	ms := s.waiting[:n:n]
	s.waiting = s.waiting[n:]
	return ms, nil
}

// Ack implements consumer.Stream.
func (s *meteredStream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	err := s.Stream.Ack(ctx, ms...)
	var delays []time.Duration
	if s.work.Case.Rate > 0 {
		for _, m := range ms {
			delays = append(delays, time.Since(publishedAt(m.Body)))
		}
	}
	s.work.meter.add(len(ms), delays...)
	return err
}
