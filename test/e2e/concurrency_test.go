package e2e

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// workerPair is two workers that have the same message at the same time.
type workerPair struct {
	*fixture
	other  *queue // of the second worker; may be that of the first
	begun  chan struct{}
	finish chan error // what the first handler returns
	calls  atomic.Int32
}

func newWorkerPair(t *testing.T, twoQueues bool) *workerPair {
	r := &workerPair{fixture: newFixture(t), begun: make(chan struct{}), finish: make(chan error, 1)}
	r.other = r.q
	if twoQueues {
		r.other = newQueue(t, r.q.url)
	}
	return r
}

// handle writes the effect. The first call then blocks until it receives its result.
func (r *workerPair) handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	first := r.calls.Add(1) == 1
	if err := r.effect()(ctx, tx, m); err != nil || !first {
		return err
	}
	close(r.begun)
	select {
	case err := <-r.finish:
		return err
	case <-r.t.Context().Done():
		return context.Canceled
	}
}

func (r *workerPair) startOn(q *queue) *worker {
	p := r.workerConfig()
	p.Handler = consumer.HandlerFunc[pgx.Tx](r.handle)
	p.Rabbit.Queue, p.Rabbit.Prefetch = q.name, 1
	p.Unordered = true // or the workers of one queue would take turns
	return r.start(p)
}

// waiting reports whether a claim is blocked by another transaction.
func (r *workerPair) waiting() bool {
	return r.db.Int(r.t, `select count(*) from pg_stat_activity a join pg_locks l using (pid)
		where a.wait_event_type = 'Lock' and not l.granted and l.locktype = 'transactionid'
		and a.query like 'insert into %' || $1 || '%processed_messages%'`, r.db.Schema) == 1
}

// compete lets the first handler return result once the second worker waits
// for it.
func (r *workerPair) compete(result error) {
	r.t.Helper()
	r.q.send("a")
	first := r.startOn(r.q)
	await(r.t, "the first handler begins", r.begun)
	r.other.send("a")
	second := r.startOn(r.other)
	poll.Until(r.t, "the second waits for the first", r.waiting)
	require.EqualValues(r.t, 1, r.calls.Load(), "the second handler must not run yet")
	r.finish <- result
	poll.Until(r.t, "both have settled it", func() bool {
		return r.log.count("ackafter.verdict=processed") == 1 && r.log.count(lineDuplicate) == 1
	})
	first.stop()
	second.stop()
	r.requireEffects("a")
	r.q.requireReady(0)
	r.other.requireReady(0)
}

// Guarantee: I2.
func TestConcurrentDuplicateWaitsForCommit(t *testing.T) {
	t.Parallel()
	forBothLayouts(t, func(t *testing.T, r *workerPair) {
		r.compete(nil)
		require.EqualValues(t, 1, r.calls.Load(), "the second handler must never run")
		require.Zero(t, r.log.count(lineFailed))
	})
}

// Guarantee: I2.
func TestConcurrentDuplicateRunsAfterRollback(t *testing.T) {
	t.Parallel()
	forBothLayouts(t, func(t *testing.T, r *workerPair) {
		r.compete(errors.New("no"))
		require.EqualValues(t, 2, r.calls.Load(), "the second handler takes over")
		require.Equal(t, 1, r.log.count(lineFailed))
	})
}

func forBothLayouts(t *testing.T, test func(*testing.T, *workerPair)) {
	t.Run("two queues", func(t *testing.T) {
		t.Parallel()
		test(t, newWorkerPair(t, true))
	})
	t.Run("published twice", func(t *testing.T) {
		t.Parallel()
		test(t, newWorkerPair(t, false))
	})
}

func TestOneIDForTwoSubscribersTakesEffectForEach(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	names := []string{"billing", "shipping"}
	for _, name := range names {
		q := newQueue(t, fx.q.url)
		q.send("a", "a")
		p := fx.workerConfig()
		p.Subscriber, p.Handler, p.Rabbit.Queue = name, fx.effectOf(name), q.name
		fx.start(p)
	}
	poll.Until(t, "all four copies settled", func() bool { return fx.log.count("ackafter.verdict=") == 4 })
	require.Equal(t, 2, fx.log.count(lineDuplicate))
	for _, name := range names {
		require.Equal(t, 1, fx.db.Int(t, "select count(*) from %s.effects where subscriber = $1", name), name)
		require.Equal(t, 1, fx.db.Int(t, "select count(*) from %s.processed_messages where subscriber_id = $1", name), name)
	}
}
