package store

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// RecordDeadLetter implements inbox.Inbox.RecordDeadLetter.
func (in *Inbox) RecordDeadLetter(ctx context.Context, subscriber string, f consumer.Failure) error {
	if !in.cfg.Timeline {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, in.cfg.ClaimTimeout)
	defer cancel()
	return pgtx.WithConn(ctx, in.pool, func(conn *pgxpool.Conn) error { return in.insertDeadLetter(ctx, conn, subscriber, f) })
}

func (in *Inbox) insertDeadLetter(ctx context.Context, conn *pgxpool.Conn, subscriber string, f consumer.Failure) error {
	_, err := conn.Exec(ctx, timeline.InsertSQL(in.cfg.Schema), timeline.Args(timeline.Message, subscriber, timeline.OfDeadLetter(f))...)
	return err
}

// handlerContext makes a handler's events carry their operation if the timeline is recorded.
func (s *session) handlerContext(ctx context.Context) context.Context {
	if s.in.cfg.Timeline {
		return origin.WithPropagation(ctx)
	}
	return ctx
}

// addTimeline records the outcome of ms, of which failures are set aside. It must precede the commit in p.
func (s *session) addTimeline(p *pipeline.Pipeline, ms []*consumer.Message, failures []consumer.Failure) {
	if len(ms) == 0 || !s.in.cfg.Timeline {
		return
	}
	entries := make([]timeline.Entry, len(ms))
	for i, m := range ms {
		if len(failures) > 0 && failures[0].Message == m { // both are in the order of the batch
			entries[i] = timeline.OfFailure(m, failures[0].Reason, failures[0].Error)
			failures = failures[1:]
		} else {
			entries[i] = timeline.Of(m)
		}
	}
	s.addResetRole(p)
	p.Add(timeline.InsertSQL(s.in.cfg.Schema), timeline.Args(timeline.Message, s.subscriber, entries...)...).Unprepared = true // see prepareEarly
}

// storeStack adds f.Stack to the stored message.
func (s *session) storeStack(ctx context.Context, f consumer.Failure) error {
	if f.Stack == "" {
		return nil
	}
	_, err := s.conn.Pooled.Exec(ctx, s.in.expand(storeStackSQL), s.subscriber, f.Message.ID, pgtext.Sanitize(f.Stack))
	return err
}
