package store

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/restore/replay"
)

// This file handles work that was waiting in a backup: commands, webhooks and delayed retries. The lost database may have
// run it, together with the calls of its steps. Kafka messages show that by their offsets, but this work has none, so it
// counts as a possible repeat if it is older than the restore. The functions here put the time of the restore into the
// handler's context, as a replay.Range. A step without a row then assumes that its call may have been made.

var errReplayFirst = errors.New("the database was restarted or restored, and retries wait until Kafka has been compared with it; see `ackafter status`")

// needsStoredRange reports whether the time of the last restore decides which of ms may have run before. It does
// for local events and webhooks. It also does if a source without checkpoints delivers an event that was
// published again, as when an app sends its timers through its own queue.
func needsStoredRange(ctx context.Context, ms []*consumer.Message) bool {
	if replay.StateOf(ctx).Stored {
		return true
	}
	return slices.ContainsFunc(ms, hasReplayMark) && len(replay.RangeFrom(ctx).Ends) == 0
}

func hasReplayMark(m *consumer.Message) bool {
	_, marked := m.Headers.Lookup(replay.Header)
	return marked
}

// withStoredRange tells the handlers of such messages which of them may have run before a
// restore. It asks on each attempt, because a process may keep a message in memory throughout a restore.
func (s *session) withStoredRange(ctx context.Context, ms []*consumer.Message) (context.Context, error) {
	limited, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	stored := make([]time.Time, len(ms))
	for i, m := range ms {
		stored[i] = m.Time
	}
	if err := s.in.timers.CheckCompared(limited, s.conn.Pooled, stored...); err != nil {
		return ctx, s.classifyClaimError(ctx, err)
	}
	return s.withRange(ctx), nil
}

// withRetriedRange does the same for retries. They have waited for the replay, but in an earlier transaction,
// which may have had another server. A message that was stored before the restore, but has no earlier time
// of its own, gets the time at which it was stored; see storeSQL.
func (s *retrySession) withRetriedRange(ctx context.Context, fs []consumer.Failure) (context.Context, error) {
	limited, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	open, err := s.retriesMayRun(limited)
	if err != nil {
		return ctx, s.classifyClaimError(ctx, err)
	}
	if !open {
		return ctx, s.classifyClaimError(ctx, errReplayFirst)
	}
	for _, f := range fs {
		stored := time.Now().Add(-f.Age)
		if m := f.Message; stored.Before(s.in.timers.RestoredAt()) && (m.Time.Unix() <= 0 || m.Time.After(stored)) {
			m.Time = stored
		}
	}
	return s.withRange(ctx), nil
}

func (s *retrySession) retriesMayRun(ctx context.Context) (bool, error) {
	return s.in.timers.RetriesMayRun(ctx, s.conn.Pooled, cmp.Or(s.poller.Logger, slog.Default()))
}

func (s *session) withRange(ctx context.Context) context.Context {
	return replay.WithRange(ctx, s.in.timers.Replayed(s.subscriber))
}
