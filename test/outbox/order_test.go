package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

// Guarantee: E1.
func TestLateCommitIsNotSkipped(t *testing.T) {
	s := newFixture(t)
	s.dispatch(outbox.Config{})
	four := s.open(lane("t", "4")...)
	s.write(lane("t", "5")...)
	require.Equal(t, []string{"5"}, ids(s.published()))
	for range 3 { // enough events to advance the watermark
		s.fill(1000, 1)
		s.published()
	}
	require.NoError(t, four.Commit(t.Context()))
	s.write(lane("t", "6")...)
	require.Equal(t, []string{"4", "6"}, ids(s.published()))
}

// Guarantee: E3.
func TestOrderFollowsRowLocks(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, "create table %s.account as select 0 as balance")
	change := s.SQL("update %s.account set balance = balance + 1")
	s.handle(func(ctx context.Context, older pgx.Tx, _ *consumer.Message) error {
		written := outbox.Write(ctx, older, lane("t", "second change")...) // even before the row is locked
		_, read := older.Exec(ctx, "select")
		concurrent := pgx.BeginFunc(ctx, s.Pool, func(younger pgx.Tx) error {
			_, err := younger.Exec(ctx, change)
			return errors.Join(err, s.writer.Write(ctx, younger, lane("t", "first change")...))
		})
		return errors.Join(written, read, concurrent, inbox.Queue(older, change))
	}, "m")
	s.dispatch(outbox.Config{})
	require.Equal(t, []string{"first change", "second change"}, ids(s.published()))
}

// Guarantee: E3.
func TestTwoDispatchersKeepKeyOrder(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", numbers(400)...)...)
	for range 2 {
		s.dispatch(outbox.Config{BatchSize: 7, Poll: time.Millisecond})
	}
	require.Equal(t, numbers(400), ids(s.published()))
}

func TestLockKeysOrdersByCommit(t *testing.T) {
	s := newFixture(t)
	s.writer.LockKeys = true
	first := s.open(lane("t", "0")...)
	s.write(lane("other", "free")...)
	var concurrent sync.WaitGroup
	concurrent.Go(func() {
		s.handle(func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
			return s.writer.Write(ctx, tx, lane("t", "2")...)
		}, "m")
	})
	s.await("the second writer to wait", func() bool {
		return s.Int(t, "select count(*) from pg_stat_activity where wait_event = 'advisory' and $1 = any (pg_blocking_pids(pid))", first.Conn().PgConn().PID()) == 1
	})
	require.NoError(t, s.writer.Write(t.Context(), first, lane("t", "1")...))
	require.NoError(t, first.Commit(t.Context()))
	concurrent.Wait()
	s.dispatch(outbox.Config{})
	require.Equal(t, numbers(3), slices.DeleteFunc(ids(s.published()), func(id string) bool { return id == "free" }))
}

// Writers commit late or roll back while the watermark advances and attempts fail. A skipped event
// would be missing, or be published out of order after a full scan.
func TestStressSkipsNothingAndKeepsOrder(t *testing.T) {
	s := newFixture(t)
	faults := rand.New(rand.NewPCG(1, 2))
	s.failWith(func(*consumer.Message) error {
		if faults.IntN(150) == 0 {
			return errors.New("not now")
		}
		return nil
	})
	for range 3 {
		s.dispatch(outbox.Config{Pool: s.pool(pgtest.URL(t)), BatchSize: 20, RetryLater: fastRetries()})
	}
	want := numbers(testmain.Size(200, 5000))
	var writers sync.WaitGroup
	for w := range uint64(6) {
		writers.Go(func() {
			random := rand.New(rand.NewPCG(w, 0))
			for chunk := range slices.Chunk(want, 5) {
				assert.NoError(t, s.open(lane(fmt.Sprint(w), "undone")...).Rollback(t.Context()))
				tx := s.open(lane(fmt.Sprint(w), chunk...)...)
				_, err := tx.Exec(t.Context(), "select max(nextval($1)), pg_sleep($2) from generate_series(1, 500)",
					s.Table("outbox_seq_seq"), random.ExpFloat64()/100)
				assert.NoError(t, errors.Join(err, tx.Commit(t.Context())))
			}
		})
	}
	writers.Wait()
	s.awaitRows(0, "outbox")
	s.awaitRows(0, "processed_messages")
	got := map[string][]string{}
	for _, m := range s.published() {
		got[m.Topic] = append(got[m.Topic], m.ID)
	}
	for _, topic := range numbers(6) {
		require.Equal(t, want, got[topic])
	}
}

func TestOrderSurvivesFailuresDisconnectsAndManualRetries(t *testing.T) {
	s := newFixture(t)
	proxy, through := faultproxy.InFrontOf(t, pgtest.URL(t))
	dice := rand.New(rand.NewPCG(1, 2))
	s.failWith(func(*consumer.Message) error {
		if dice.IntN(6) == 0 {
			return errors.New("later")
		}
		return nil
	})
	for range 3 {
		s.dispatch(outbox.Config{Pool: s.pool(through), BatchSize: 7, RetryLater: fastRetries()})
	}
	want, got := map[string][]string{}, map[string][]string{}
	for i, id := range numbers(testmain.Size(120, 1500)) {
		topic := strconv.Itoa(i % 4)
		s.write(lane(topic, id)...)
		want[topic] = append(want[topic], id)
		if err := s.store().Retry(t.Context(), outbox.Subscriber, strconv.Itoa(i*3/4)); !errors.Is(err, failures.ErrNotFound) && !errors.Is(err, failures.ErrBusy) {
			require.NoError(t, err)
		}
		if i%50 == 49 {
			proxy.Cut()
		}
	}
	s.awaitRows(0, "outbox")
	s.awaitRows(0, "failed_messages")
	for _, m := range s.published() {
		if !slices.Contains(got[m.Topic], m.ID) {
			got[m.Topic] = append(got[m.Topic], m.ID)
		}
	}
	require.Equal(t, want, got)
}
