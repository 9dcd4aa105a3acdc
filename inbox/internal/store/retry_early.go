package store

import (
	"context"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// This file implements consumer.TooEarly. When a retry of the head of a key is too early, the first row of the next
// topic gets a turn, and runs under a lease:
//
//   - If it succeeds, its transaction makes the head due, and the turns begin again.
//   - If it is too early as well, it stays behind, and the next topic gets a turn.
//   - If it fails, it has the usual retries, and no later row gets a turn.
//
// No row changes its place.

func isEarly(f *consumer.Failure) bool {
	return inboxlink.Stored{Reason: string(f.Reason), Error: f.Error}.Wait() == inboxlink.Early
}

// keepBehindIfEarly makes a message that was too early in its turn wait for the next one, and keep its age. With a
// schedule of its own, it could overtake the head once both can succeed.
func (b *retryBatch) keepBehindIfEarly(f *consumer.Failure) {
	if b.passed == "" || !isEarly(f) {
		return
	}
	f.Reason = consumer.ReasonBehind
	f.RetryIn = -1
	f.Age = b.loaded[b.ids[0]].Age
}

// giveNextTurn follows a retry of b that was too early. If it fails, the head's next retry repeats it. It plans the
// row itself, because during a backlog the head is always due again, and a search would then list the head first.
func (s *retrySession) giveNextTurn(ctx context.Context, b *retryBatch) {
	s.state.hasEarly.Store(true)
	if !s.conn.Held() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	row, err := s.findNextTurn(ctx, b.ids[0])
	if err != nil || row.id == "" {
		return
	}
	p := pipeline.New()
	p.Add(s.expand(searchSettingsSQL))
	p.Add(s.expand(giveTurnSQL), s.subscriber, row.id).Unprepared = true
	if err := s.send(ctx, p); err != nil {
		return
	}
	s.rest = append(s.rest, &chain{key: b.chains[0].key, rows: []plannedRow{row}, passes: true})
	b.chains = nil // the session keeps the key
}

// findNextTurn returns the result of nextTurnSQL, which has no ID if there is none.
func (s *retrySession) findNextTurn(ctx context.Context, previousID string) (row plannedRow, err error) {
	p := pipeline.New()
	p.Add(s.expand(searchSettingsSQL))
	query := p.Add(s.expand(nextTurnSQL), s.subscriber, previousID, s.pausedTopics())
	query.Unprepared = true // the best plan depends on the size of the table
	query.OnRow = func(values [][]byte) {
		row = plannedRow{id: string(values[0]), size: intOf(values[1]), reason: consumer.Reason(values[2]), needsLease: true}
	}
	err = s.send(ctx, p)
	return row, err
}
