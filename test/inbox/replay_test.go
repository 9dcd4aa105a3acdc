package inbox_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// During a replay duplicates are only looked up. New messages take effect wherever in a batch they start.
func TestReplay(t *testing.T) {
	const size = 10
	for _, ahead := range []bool{false, true} {
		for _, firstNew := range []int{3 * size, 3*size + 1, 4*size - 1} {
			t.Run(fmt.Sprintf("ahead %v, new from %d", ahead, firstNew), func(t *testing.T) {
				b := newFixture(t, inbox.Config{})
				var ms []*consumer.Message
				for i := range 6 * size {
					ms = append(ms, sample(fmt.Sprint("m", i)))
				}
				_, err := b.process(b.record, ms[:firstNew]...)
				require.NoError(t, err)
				ms[2*size+1] = message(ms[2*size+1].ID, "another body")
				b.countInserts()

				s := b.session()
				batches := slices.Collect(slices.Chunk(ms, size))
				var got []consumer.Verdict
				for i, batch := range batches {
					var next func() []*consumer.Message
					if ahead && i+1 < len(batches) {
						next = then(batches[i+1]...)
					}
					vs, err := s.Process(b.ctx, batch, b.record, next, unordered)
					require.NoError(t, err)
					got = append(got, vs...)
				}
				want := slices.Repeat(verdicts(consumer.Processed), len(ms))
				for i := range firstNew {
					want[i] = consumer.Duplicate
				}
				want[2*size+1] = consumer.Mismatch
				require.Equal(t, want, got)
				b.requireEffects(len(ms))
				// The first batch was inserted, and all from the first new message on.
				require.Equal(t, (1+6-firstNew/size)*size, b.Int(t, "select last_value from %s.inserts"))
			})
		}
	}
}

// countInserts counts the rows that are offered to processed_messages, whether they conflict
// or not.
func (b *fixture) countInserts() {
	b.MustExec(b.t, "create sequence %s.inserts")
	b.MustExec(b.t, `create function %s.count_insert() returns trigger language plpgsql as
		$$ begin perform nextval('%s.inserts'); return new; end $$`)
	b.MustExec(b.t, "create trigger count_insert before insert on %s.processed_messages for each row execute function %s.count_insert()")
}

// A missing record may belong to a concurrent transaction, which the claim must wait for.
func TestReplayWaitsForConcurrentClaim(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	old := []*consumer.Message{sample("a"), sample("b")}
	_, err := b.process(b.record, old...)
	require.NoError(t, err)
	s := b.session()
	_, err = s.Process(b.ctx, old, b.record, nil, unordered)
	require.NoError(t, err)

	release := make(chan struct{})
	letGo := sync.OnceFunc(func() { close(release) })
	defer letGo()
	competitor := b.held(release, nil, sample("c"))
	replay := make(chan processResult, 1)
	go func() {
		got, err := s.Process(b.ctx, []*consumer.Message{sample("c")}, b.record, nil, unordered)
		replay <- processResult{got, err}
	}()
	b.waiting(1)
	letGo()
	require.Equal(t, processResult{verdicts(consumer.Processed), nil}, <-competitor)
	require.Equal(t, processResult{verdicts(consumer.Duplicate), nil}, <-replay)
	b.requireEffects(3)
}

// A record that is being deleted does not make a message a duplicate.
func TestReplayWaitsForConcurrentDelete(t *testing.T) {
	for _, replay := range []bool{false, true} {
		b := fixtureOn(t, pgtest.New(t), inbox.Config{})
		old := []*consumer.Message{sample("a"), sample("b")}
		_, err := b.process(b.record, old...)
		require.NoError(t, err)
		s := b.session()
		if replay {
			_, err = s.Process(b.ctx, old, b.record, nil, unordered)
			require.NoError(t, err)
		}
		tx, err := b.Begin(b.ctx)
		require.NoError(t, err)
		_, err = tx.Exec(b.ctx, b.SQL("delete from %s.processed_messages where message_id = 'b'"))
		require.NoError(t, err)
		got, err := s.Process(b.ctx, old, b.record, nil, unordered)
		require.NoError(t, tx.Commit(b.ctx))
		if err == nil {
			t.Errorf("replay %v: %v, but the row was being deleted, and is gone", replay, got)
		}
	}
}

// The records of a read-only server may be stale, so a lookup-only claim must report an outage too.
func TestReplayOnAReadOnlyServer(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	var readOnly atomic.Bool
	pc := b.Pool.Config().Copy()
	pc.PrepareConn = func(ctx context.Context, c *pgx.Conn) (bool, error) {
		if readOnly.Load() {
			_, err := c.Exec(ctx, "set default_transaction_read_only = on")
			return true, err
		}
		return true, nil
	}
	pool, err := pgxpool.NewWithConfig(b.ctx, pc)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: b.Schema})
	require.NoError(t, err)

	old := []*consumer.Message{sample("a"), sample("b")}
	_, err = b.process(b.record, old...)
	require.NoError(t, err)

	for _, replay := range []bool{false, true} {
		readOnly.Store(false)
		s := in.Session(subscriber)
		if replay {
			_, err = s.Process(b.ctx, old, b.record, nil, unordered)
			require.NoError(t, err)
			s.Close(b.ctx) // as the runner does between batches of redelivered messages
		}
		readOnly.Store(true)
		got, err := s.Process(b.ctx, old, b.record, nil, unordered)
		s.Close(b.ctx)
		require.ErrorIs(t, err, consumer.ErrOutage, "replay %v: %v", replay, got)
		pool.Reset()
	}
}
