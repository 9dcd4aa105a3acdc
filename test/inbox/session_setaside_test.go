package inbox_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

const forGood = -1

func failure(m *consumer.Message, retryIn time.Duration) consumer.Failure {
	return consumer.Failure{Message: m, Reason: consumer.ReasonFailed, Error: "no", Attempts: 3, RetryIn: retryIn}
}

func (b *fixture) setAside(f consumer.Failure) consumer.Verdict {
	b.t.Helper()
	v, err := b.SetAside(b.ctx, subscriber, f)
	require.NoError(b.t, err)
	return v
}

// retry runs f for a due message and stores any failure.
func (b *fixture) retry(f func(ctx context.Context, tx pgx.Tx) error) (*consumer.Failure, error) {
	return stubinbox.RetryOne(b.ctx, b.Inbox, subscriber, func(ctx context.Context, tx pgx.Tx, failure consumer.Failure) error {
		return b.do(f)(ctx, tx, []*consumer.Message{failure.Message})
	}, again)
}

// again counts an attempt and makes the message due immediately.
func again(f *consumer.Failure, err error, _ func() error) inboxlink.Disposition {
	f.Error, f.Attempts, f.RetryIn = err.Error(), f.Attempts+1, 0
	return inboxlink.Rewritten
}

func succeed(context.Context, pgx.Tx) error { return nil }

func (b *fixture) requireAside(n int) {
	b.t.Helper()
	require.Equal(b.t, n, b.Int(b.t, "select count(*) from %s.failed_messages"))
}

// A message that is set aside is stored unchanged, and its redelivery is a duplicate.
func TestSetAsideKeepsTheMessage(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	m := message("m1", "a\x00b\xff")
	m.Type, m.Topic, m.Position, m.Key = "paid", "pay\x00ments\xff", "payments/3@7", []byte{0, 0xff}
	m.Time = time.UnixMilli(1_700_000_000_123)
	m.Headers = consumer.Headers{{Key: "k", Value: []byte{0}}, {Key: "", Value: nil}, {Key: "k", Value: []byte{}}, {Key: "\xff\x00", Value: []byte("v")}}
	f := failure(m, 0)
	f.Error = "bad\x00\xff"
	require.Equal(t, consumer.SetAside, b.setAside(f))
	require.Equal(t, consumer.Duplicate, b.setAside(f), "set aside once")
	got, err := b.process(b.record, message("m1", "a\x00b\xff"))
	require.NoError(t, err)
	require.Equal(t, verdicts(consumer.Duplicate), got)
	b.requireAside(1)

	var seen *consumer.Message
	_, err = stubinbox.RetryOne(b.ctx, b.Inbox, subscriber, func(_ context.Context, _ pgx.Tx, f consumer.Failure) error {
		seen = f.Message
		return nil
	}, again)
	require.NoError(t, err)
	want := *m
	want.Hash, want.Attempt, want.Topic = nil, 4, "pay\uFFFDments\uFFFD"
	require.True(t, want.Time.Equal(seen.Time))
	seen.Time = want.Time
	require.Equal(t, &want, seen)
	b.requireAside(0)
	require.Equal(t, 1, b.Processed(t), "it stays a duplicate")
}

func TestSetAsideOfAMessageThatWasProcessed(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	_, err := b.process(b.record, sample("m1"))
	require.NoError(t, err)
	require.Equal(t, consumer.Duplicate, b.setAside(failure(sample("m1"), 0)))
	b.requireAside(0)
}

func TestSetAsideNilAndEmpty(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	tombstone, empty := message("m1", ""), message("m2", "")
	tombstone.Body, empty.Body = nil, []byte{}
	b.setAside(failure(tombstone, 0))
	b.setAside(failure(empty, 0))
	for range 2 {
		_, err := stubinbox.RetryOne(b.ctx, b.Inbox, subscriber, func(_ context.Context, _ pgx.Tx, f consumer.Failure) error {
			m := f.Message
			require.Equal(t, m.ID == "m1", m.Body == nil)
			require.Nil(t, m.Key)
			require.Empty(t, m.Headers)
			require.True(t, m.Time.IsZero())
			return nil
		}, again)
		require.NoError(t, err)
	}
	b.requireAside(0)
}

func TestSetAsideIsRetriedWhenDue(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("later"), time.Hour))
	b.setAside(failure(sample("never"), forGood))
	f, err := b.retry(succeed)
	require.NoError(t, err)
	require.Nil(t, f)
	_, err = b.SetAside(b.ctx, "shipping", failure(sample("m1"), 0))
	require.NoError(t, err)
	f, err = b.retry(succeed)
	require.NoError(t, err)
	require.Nil(t, f, "another subscriber's")

	b.setAside(failure(sample("due"), 0))
	f, err = b.retry(succeed)
	require.NoError(t, err)
	require.Equal(t, "due", f.Message.ID)
	b.requireChanges(1)
	b.requireAside(3)
	b.requireIdle()
}

// A failed retry changes nothing except the attempt count.
func TestSetAsideFailsAgain(t *testing.T) {
	for name, f := range map[string]func(ctx context.Context, tx pgx.Tx) error{
		"error":           func(context.Context, pgx.Tx) error { return errHandler },
		"sql":             sql("select 1/0"),
		"swallowed":       func(ctx context.Context, tx pgx.Tx) error { _ = sql("select 1/0")(ctx, tx); return nil },
		"rollback":        sql("rollback"),
		"rollback; begin": sql("rollback", "begin"),
		"deferred":        sql("insert into pg_temp.child values (1)"),
		"connection lost": func(ctx context.Context, tx pgx.Tx) error {
			return sql("select pg_terminate_backend(pg_backend_pid())")(ctx, tx)
		},
		"rows left unread": func(ctx context.Context, tx pgx.Tx) error { _, err := tx.Query(ctx, "select 1"); return err },
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, inbox.Config{})
			if name == "deferred" {
				b.MustExec(t, "create table %s.parent (id int primary key)")
				b.MustExec(t, "create table %s.child (id int references %s.parent deferrable initially deferred)")
				f = sql("insert into " + b.SQL("%s.child") + " values (1)")
			}
			b.setAside(failure(sample("m1"), 0))
			got, err := b.retry(f)
			require.Error(t, err)
			require.Equal(t, 4, got.Attempts)
			require.Equal(t, 4, b.Int(t, "select attempts from %s.failed_messages"))
			b.requireChanges(0)
			_, err = b.retry(succeed)
			require.NoError(t, err)
			b.requireChanges(1)
			b.requireAside(0)
			b.requireIdle()
		})
	}
}

// A commit by SQL is not sent.
func TestSetAsideEndedByCommitIsCounted(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	_, err := b.retry(sql("commit", "begin"))
	require.ErrorIs(t, err, inbox.ErrTransactionEnded)
	b.requireAside(1)
	require.Equal(t, 4, b.Int(t, "select attempts from %s.failed_messages"))
}

// A hidden COMMIT also commits the removal of the message, so the effect is not repeated.
func TestSetAsideHiddenCommitTakesEffectOnce(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	_, err := b.retry(sql("select 1; commit; begin"))
	require.ErrorIs(t, err, inbox.ErrTransactionEnded)
	b.requireAside(0)
	f, err := b.retry(succeed)
	require.NoError(t, err)
	require.Nil(t, f)
	b.requireChanges(1)
	b.requireIdle()
}

func TestSetAsidePanicLeavesNoTrace(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	require.Panics(t, func() {
		_, _ = b.retry(func(context.Context, pgx.Tx) error { panic("no") })
	})
	b.requireAside(1)
	b.requireChanges(0)
	b.requireIdle()
}

// The runner can decline to count an attempt, as after an outage or shutdown.
func TestSetAsideNotCounted(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	_, err := stubinbox.RetryOne(b.ctx, b.Inbox, subscriber, func(context.Context, pgx.Tx, consumer.Failure) error { return errHandler },
		func(*consumer.Failure, error, func() error) inboxlink.Disposition { return inboxlink.Undone })
	require.ErrorIs(t, err, errHandler)
	require.Equal(t, 3, b.Int(t, "select attempts from %s.failed_messages"))
}

// Ten workers at once run each message once, and none waits for another.
func TestConcurrentRetriesRunEachMessageOnce(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	const messages, workers = 40, 4
	for i := range messages {
		b.setAside(failure(sample(fmt.Sprint("m", i)), 0))
	}
	together := make(chan struct{})
	var inside atomic.Int32
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for {
				f, err := b.retry(func(context.Context, pgx.Tx) error {
					if inside.Add(1) == workers {
						close(together)
					}
					<-together
					return nil
				})
				if !errors.Is(err, nil) {
					t.Error(err)
				}
				if f == nil {
					return
				}
			}
		})
	}
	all.Wait()
	b.requireChanges(messages)
	b.requireAside(0)
}

// Retention must not delete the record of a message that will be retried.
func TestSetAsideKeepsItsRow(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	_, err := b.Pool.Exec(b.ctx, b.SQL("delete from %s.processed_messages"))
	require.ErrorContains(t, err, "failed_messages_processed")
}

// Kafka keys can exceed the size limit of a PostgreSQL index.
func TestSetAsideWithALongKey(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	m := sample("m1")
	m.Key = make([]byte, 100_000)
	_, _ = rand.Read(m.Key)
	b.setAside(failure(m, 0))
	_, err := b.retry(succeed)
	require.NoError(t, err)
	b.requireAside(0)
}

// An outage during a retry must not count as a crash.
func TestSetAsideOutageIsNoCrash(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.setAside(failure(sample("m1"), 0))
	proxy, through := faultproxy.InFrontOf(t, pgtest.URL(t))
	pool := pgtest.Pool(t, through)
	defer pool.Close()
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: b.Schema})
	require.NoError(t, err)
	for range 3 {
		_, err = stubinbox.RetryOne(b.ctx, in, subscriber, func(_ context.Context, _ pgx.Tx, f consumer.Failure) error {
			require.Zero(t, f.Crashes)
			proxy.Refuse()
			proxy.Cut()
			return errHandler
		}, again)
		require.ErrorIs(t, err, consumer.ErrOutage)
		proxy.Accept()
		require.Equal(t, 3, b.Int(t, "select attempts from %s.failed_messages"))
		b.MustExec(t, "update %s.failed_messages set next_attempt_at = now()") // or it waits for ClaimTimeout
	}
	// Another worker holds the row lock, which must not cause a wait.
	other, err := b.Pool.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = other.Rollback(b.ctx) }()
	_, err = other.Exec(b.ctx, b.SQL("select from %s.failed_messages for update"))
	require.NoError(t, err)
	f, err := stubinbox.RetryOne(b.ctx, in, subscriber, nil, nil)
	require.NoError(t, err)
	require.Nil(t, f)
	require.NoError(t, other.Rollback(b.ctx))

	_, err = stubinbox.RetryOne(b.ctx, in, subscriber, func(_ context.Context, _ pgx.Tx, f consumer.Failure) error {
		require.Zero(t, f.Crashes)
		return nil
	}, again)
	require.NoError(t, err)
	b.requireAside(0)
}

// requireChanges counts effects only, for tests in which failed messages also have records.
func (b *fixture) requireChanges(n int) {
	b.t.Helper()
	require.Equal(b.t, n, b.Int(b.t, "select count(*) from %s.effects"))
}

// asideFixture is a batching runner that counts handler calls. Every tenth message fails permanently,
// before or after it uses the transaction.
type asideFixture struct {
	*runnerFixture
	mu    sync.Mutex
	runs  map[string]int
	aside []string // reported by OnSetAside
}

func newAsideFixture(t *testing.T, before bool) *asideFixture {
	b := &asideFixture{runnerFixture: newRunnerFixture(t), runs: map[string]int{}}
	insert := b.SQL("insert into %s.effects values ($1)")
	b.cfg.MaxBatch = 100
	b.cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(_ context.Context, tx pgx.Tx, m *consumer.Message) error {
		b.mu.Lock()
		b.runs[m.ID]++
		b.mu.Unlock()
		bad := consumer.Permanent(errHandler)
		if m.ID[len(m.ID)-1] != '7' {
			bad = nil
		}
		if before && bad != nil {
			return bad
		}
		if err := inbox.Queue(tx, insert, m.ID); err != nil {
			return err
		}
		return bad
	})
	b.cfg.OnSetAside = func(_ context.Context, f consumer.Failure) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.aside = append(b.aside, fmt.Sprint(f.Message.ID, " ", f.Reason, " ", f.Attempts))
	}
	return b
}

// A message that fails before it uses the transaction does not make its batch run again.
func TestSetAsideWithTheBatch(t *testing.T) {
	b := newAsideFixture(t, true)
	ms := numbered(100)
	b.broker.Publish(append(ms, ms[7], ms[8])...)
	stop := b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	stop()
	b.requireChanges(90)
	b.requireAside(10)
	require.Equal(t, 100, b.Int(t, "select count(*) from %s.processed_messages"))
	require.Equal(t, 1, b.Int(t, "select count(distinct xmin::text) from %s.processed_messages"), "transactions")
	for id, n := range b.runs {
		require.Equal(t, 1, n, "runs of %s", id)
	}
	slices.Sort(b.aside)
	require.Len(t, b.aside, 10)
	require.Equal(t, "m17 permanent 1", b.aside[0])
}

// No transaction may be open while OnSetAside runs, because it can be slow.
func TestReportOfABatchHoldsNoTransaction(t *testing.T) {
	b := newAsideFixture(t, true)
	report := b.cfg.OnSetAside
	b.cfg.OnSetAside = func(ctx context.Context, f consumer.Failure) {
		if n := b.claimsOpen(); n > 0 {
			t.Errorf("%d claims are open", n)
		}
		report(ctx, f)
	}
	b.broker.Publish(numbered(500)...)
	stop := b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	stop()
	require.Len(t, b.aside, 50)
}

// A handler that fails after a write requires a rollback of the batch.
func TestNoSetAsideWithTheBatchAfterAChange(t *testing.T) {
	b := newAsideFixture(t, false)
	b.start()
	b.publish(numbered(100)...)
	b.requireChanges(90)
	b.requireAside(10)
}

// A failure that cannot be stored must not block the rest of the batch.
func TestSetAsideWithTheBatchRefused(t *testing.T) {
	b := newAsideFixture(t, true)
	b.MustExec(t, "alter table %s.failed_messages add check (message_id <> 'm17')")
	b.start()
	b.broker.Publish(numbered(100)...)
	require.Eventually(t, func() bool { return b.Processed(t) == 99 }, waitTimeout, tick)
	b.requireChanges(90)
	b.requireAside(9)
}

// A goroutine leaked by a failed handler must not write to the batch's transaction.
func TestSetAsideWithTheBatchRevokesTransaction(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	vs, err := b.process(func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
		left := txguard.ControlOf(tx).For(fresh[0])
		require.True(t, txguard.ControlOf(left).SetAside(failure(fresh[0], 0)))
		insert := b.SQL("insert into %s.effects values ('left behind')")
		require.ErrorIs(t, inbox.Queue(left, insert), pgx.ErrTxClosed)
		_, err := left.Exec(ctx, insert)
		require.ErrorIs(t, err, pgx.ErrTxClosed)
		return b.record(ctx, txguard.ControlOf(tx).For(fresh[1]), fresh[1:])
	}, sample("m1"), sample("m2"))
	require.NoError(t, err)
	require.Equal(t, verdicts(consumer.SetAside, consumer.Processed), vs)
	b.requireChanges(1)
	b.requireAside(1)
}

// The messages of a batch are reported in delivery order.
func TestReportsOfABatchKeepTheOrder(t *testing.T) {
	b := newAsideFixture(t, true)
	var want []string
	for i := range 20 {
		id := fmt.Sprint("m", i, "7")
		want = append(want, id+" permanent 1")
		b.broker.Publish(&consumer.Message{ID: id, Key: []byte("key")})
	}
	stop := b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	stop()
	require.Equal(t, want, b.aside)
}

// lostResponseInbox drops the response to the first commit.
type lostResponseInbox struct {
	*inbox.Inbox
	lost atomic.Bool
}

type forgetfulSession struct {
	stubinbox.Session[pgx.Tx]
	in *lostResponseInbox
}

func (in *lostResponseInbox) Session(subscriber string) stubinbox.Session[pgx.Tx] {
	return forgetfulSession{in.Inbox.Session(subscriber), in}
}

func (s forgetfulSession) Process(ctx context.Context, ms []*consumer.Message,
	apply func(context.Context, pgx.Tx, []*consumer.Message) error, next func() []*consumer.Message, options inboxlink.ClaimOptions) ([]consumer.Verdict, error) {
	vs, err := s.Session.Process(ctx, ms, apply, next, options)
	if err == nil && !s.in.lost.Swap(true) {
		s.Close(ctx)
		return nil, consumer.ErrOutcomeUnknown
	}
	return vs, err
}

// Messages set aside by a commit of unknown outcome are reported when the next attempt finds them.
func TestSetAsideWithTheBatchOfUnknownOutcomeIsReported(t *testing.T) {
	b := newAsideFixture(t, true)
	b.cfg.Inbox = &lostResponseInbox{Inbox: b.cfg.Inbox.(*inbox.Inbox)}
	b.broker.Publish(numbered(100)...)
	stop := b.start()
	require.NoError(t, b.broker.Drained(b.ctx))
	stop()
	b.requireChanges(90)
	b.requireAside(10)
	require.Len(t, b.aside, 10)
}

// A message that needs its own transaction is not starved by a steady stream of others.
func TestSetAsideUnderLoad(t *testing.T) {
	for _, maxBatch := range []int{1, 100} {
		t.Run(fmt.Sprint("MaxBatch=", maxBatch), func(t *testing.T) {
			b := newRunnerFixture(t)
			b.cfg.MaxBatch = maxBatch
			b.cfg.Source = redeliveringSource{b.broker, func(m *consumer.Message) bool { return m.ID == "again" }}
			var n atomic.Int64
			var enough atomic.Bool
			publish := func() { b.broker.Publish(sample(fmt.Sprint("m", n.Add(1)))) }
			b.handle = func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
				if m.ID == "bad" {
					return consumer.Permanent(errHandler)
				}
				if !enough.Load() {
					publish()
				}
				return nil
			}
			b.broker.Publish(sample("bad"), sample("again"))
			for range 1000 {
				publish()
			}
			b.start()
			defer enough.Store(true)
			require.Eventually(t, func() bool {
				return b.Int(t, "select count(*) from %s.processed_messages where message_id in ('bad', 'again')") == 2
			}, waitTimeout, tick)
		})
	}
}
