package outbox_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
)

// repairSequence waits until d reports a faulty sequence, and runs the statement that it suggests.
func (s *fixture) repairSequence(d *outbox.Dispatcher) {
	s.t.Helper()
	var repair string
	s.await("a report of the sequence", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		require.Empty(s.t, ids(s.sent), "published before the repair")
		h := d.Health()
		_, repair, _ = strings.Cut(h.Reason, "run: ")
		return h.State == consumer.Paused && repair != ""
	})
	s.MustExec(s.t, repair)
}

func TestSequenceBehindAtStartPauses(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, "alter table %s.outbox alter seq restart with 5000")
	s.write(lane("t", "0", "1")...)
	s.MustExec(t, "alter table %s.outbox alter seq restart")
	s.write(lane("t", "2", "3")...)
	d := s.dispatch(outbox.Config{})
	s.repairSequence(d)
	require.Equal(t, numbers(4), ids(s.published()))
	s.awaitState(d, consumer.Running)
}

func TestSequenceSetBackBetweenChecksPauses(t *testing.T) {
	s := newFixture(t)
	d := s.dispatch(outbox.Config{})
	s.write(lane("t", "warm-up")...)
	s.published()
	// A poll sees the sequence only move forward.
	s.MustExec(t, `insert into %s.outbox (seq, created_at, shard, id, aggregatetype, aggregateid, type) overriding system value
		values (5000, now() - interval '1 hour', 0, '0', 't', 'k', ''), (nextval('%s.outbox_seq_seq'), now(), 0, '1', 't', 'k', '')`)
	s.repairSequence(d)
	require.Equal(t, numbers(2), ids(s.published()))
}

func TestSequenceWithCachePauses(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, "alter table %s.outbox alter seq set cache 20")
	sessions := []*pgxpool.Pool{s.pool(pgtest.URL(t)), s.pool(pgtest.URL(t))}
	for i, e := range lane("t", numbers(4)...) {
		require.NoError(t, pgx.BeginFunc(t.Context(), sessions[i%2], func(tx pgx.Tx) error { return s.writer.Write(t.Context(), tx, e) }))
	}
	s.repairSequence(s.dispatch(outbox.Config{}))
	require.Equal(t, numbers(4), ids(s.published()))
}

func TestSequenceOfFailedMessagesBehindPauses(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, "alter table %s.failed_messages alter sequence restart with 5000")
	s.failWith(func(*consumer.Message) error { return errors.New("later") })
	s.write(lane("t", "0")...)
	stop := s.run(s.dispatcher(outbox.Config{RetryLater: []time.Duration{time.Hour}}))
	s.awaitRows(1, "failed_messages")
	stop()

	s.MustExec(t, "alter table %s.failed_messages alter sequence restart")
	s.failWith(nil)
	s.write(lane("t", "1")...)
	s.repairSequence(s.dispatch(outbox.Config{}))
	s.awaitRows(0, "outbox")
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = now() where event_id = '0'")
	s.awaitRows(0, "failed_messages")
	require.Equal(t, numbers(2), ids(s.published()))
}

func TestSequenceBehindDoesNotDelayEventsWithoutKeys(t *testing.T) {
	s := newFixture(t)
	s.fill(3, 1)
	s.MustExec(t, "alter table %s.outbox alter seq restart")
	s.dispatch(outbox.Config{})
	require.Len(t, s.published(), 3)
}
