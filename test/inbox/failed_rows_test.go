package inbox_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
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
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// requireAtWork requires that the runner handles new messages and is not paused.
func (b *runnerFixture) requireAtWork(runner *consumer.Runner[pgx.Tx]) {
	b.t.Helper()
	for i := range 300 {
		b.publish(sample(fmt.Sprint("new", i)))
		require.Equal(b.t, consumer.Running, runner.Health().State)
	}
}

// An unreadable row must block neither other retries nor new messages.
func TestSetAsideUnreadable(t *testing.T) {
	b := newRunnerFixture(t)
	b.setAside(failure(sample("m1"), 0))
	b.MustExec(t, "alter table %s.failed_messages drop constraint failed_messages_times")
	b.MustExec(t, "update %s.failed_messages set message_time = 'infinity'")
	runner, err := consumer.New(b.cfg)
	require.NoError(t, err)
	b.run(runner)
	b.requireAtWork(runner)
	behind := sample("m2")
	behind.Key = []byte("k")
	b.setAside(consumer.Failure{Message: behind, Reason: consumer.ReasonBehind, RetryIn: forGood}) // nothing
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.failed_messages") == 1 }, waitTimeout, tick)

	b.MustExec(t, "update %s.failed_messages set message_time = null")
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.failed_messages") == 0 }, waitTimeout, tick)
	b.requireChanges(302)
}

// A lock on failed_messages must not block new messages.
func TestSetAsideLockedTable(t *testing.T) {
	b := newRunnerFixture(t)
	tx, err := b.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(context.Background()) }()
	_, err = tx.Exec(b.ctx, b.SQL("lock table %s.failed_messages in exclusive mode"))
	require.NoError(t, err)
	b.cfg.Inbox = b.withSettings(inbox.Config{LockTimeout: 50 * time.Millisecond}, "application_name", "worker")
	log := b.keepLog()
	runner, err := consumer.New(b.cfg)
	require.NoError(t, err)
	b.run(runner)
	ticks := time.Tick(tick)
	for n, after := 0, 0; after < 10; n++ { // while the poll waits for the lock, and after it times out
		<-ticks
		b.publish(sample(fmt.Sprint("m", n)))
		require.Equal(t, consumer.Running, runner.Health().State)
		require.NotContains(t, log.String(), "paused")
		if strings.Contains(log.String(), "tried again soon") {
			after++
		}
	}
}

// A row that an operator edits with SQL stays readable.
func TestSetAsideEditedByHand(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	m := sample("m1")
	m.Headers = consumer.Headers{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}}
	b.setAside(failure(m, 0))
	for _, edit := range []string{
		"header_keys = header_keys[1:1]", "header_values = '{}'",
		"next_attempt_at = 'infinity'", "message_time = '-infinity'", "failed_at = 'infinity'", "last_failed_at = 'infinity'",
	} {
		_, err := b.Exec(b.ctx, b.SQL("update %s.failed_messages set "+edit))
		require.ErrorContains(t, err, "violates check constraint", edit)
	}
	b.MustExec(t, "update %s.failed_messages set header_keys = header_keys[1:1], header_values = header_values[1:1], next_attempt_at = null")
}

// transferTracer records whether an insert into failed_messages has begun.
type transferTracer struct{ begun atomic.Bool }

func (tr *transferTracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.HasPrefix(q.SQL, "insert into") && strings.Contains(q.SQL, "failed_messages") {
		tr.begun.Store(true)
	}
	return ctx
}

func (*transferTracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// Transferring a large message may take longer than ClaimTimeout.
func TestSetAsideLarge(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	var transfer transferTracer
	pc := b.Pool.Config()
	pc.ConnConfig.Tracer = &transfer
	b.Inbox = b.inboxOn(pc, inbox.Config{LockTimeout: 50 * time.Millisecond, ClaimTimeout: 400 * time.Millisecond})
	m := message("m1", "x")
	m.Body = make([]byte, testmain.Size(32, 128)<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(m.Body) // or it would be compressed
	var err error
	require.Eventually(t, func() bool { // the claim before the transfer has only ClaimTimeout
		_, err = b.SetAside(b.ctx, subscriber, failure(m, 0))
		return err == nil || transfer.begun.Load()
	}, waitTimeout, tick)
	require.NoError(t, err)
	require.True(t, transfer.begun.Load())
	var f *consumer.Failure
	require.Eventually(t, func() bool { // the search has only ClaimTimeout; an error in reading names the message
		f, err = b.retry(succeed)
		return f != nil || err != nil && strings.Contains(err.Error(), `"m1"`)
	}, waitTimeout, tick)
	require.NoError(t, err)
	require.True(t, bytes.Equal(m.Body, f.Message.Body))
	b.requireChanges(1)
}

// A lock on the next message of a key must not block its predecessor.
func TestKeepOrderBesideALockedMessage(t *testing.T) {
	b := newFixture(t, inbox.Config{LockTimeout: 50 * time.Millisecond})
	for _, id := range []string{"a1", "a2"} {
		m := message(id, "x")
		m.Key = []byte("a")
		f := failure(m, 0)
		if id == "a2" {
			f.Reason, f.RetryIn = consumer.ReasonBehind, forGood
		}
		b.setAside(f)
	}
	tx, err := b.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(context.Background()) }()
	_, err = tx.Exec(b.ctx, b.SQL("update %s.failed_messages set body = 'y' where message_id = 'a2'"))
	require.NoError(t, err)
	_, err = b.retry(succeed)
	require.NoError(t, err)
	_, err = b.retry(succeed) // finds nothing, and sweeps without a wait
	require.NoError(t, err)
	require.NoError(t, tx.Commit(context.Background()))
	require.Eventually(t, func() bool {
		f, err := b.retry(succeed)
		return err == nil && f != nil && string(f.Message.Body) == "y"
	}, waitTimeout, 50*time.Millisecond)
	b.requireChanges(2)
}

// A row that rejects every update, as under a new constraint, must not block other retries.
func TestSetAsideUnchangeable(t *testing.T) {
	b := newRunnerFixture(t)
	for i := range 5 {
		b.setAside(failure(message(fmt.Sprint("m", i), strings.Repeat("x", 1+i%2)), 0))
	}
	b.MustExec(t, "alter table %s.failed_messages add constraint small check (octet_length(body) < 2) not valid")
	runner, err := consumer.New(b.cfg)
	require.NoError(t, err)
	b.run(runner)
	b.requireAtWork(runner)
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.failed_messages") == 2 }, waitTimeout, tick)
	b.MustExec(t, "alter table %s.failed_messages drop constraint small")
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.failed_messages") == 0 }, waitTimeout, tick)
}

// A message is reported as set aside even if the response to that commit is lost.
func TestSetAsideIsReportedAfterLostResponse(t *testing.T) {
	b := newRunnerFixture(t)
	proxy, url := faultproxy.InFrontOf(t, pgtest.URL(t))
	pool := pgtest.Pool(t, url)
	defer pool.Close()
	var err error
	b.cfg.Inbox, err = inbox.NewWithConfig(pool, inbox.Config{Schema: b.Schema})
	require.NoError(t, err)
	b.cfg.RetryPoll = time.Hour
	b.cfg.Probe = consumer.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}
	traps := make(chan *faultproxy.Trap, 1)
	b.handle = func(context.Context, pgx.Tx, *consumer.Message) error {
		traps <- proxy.CutBefore(faultproxy.Reply, "COMMIT\x00")
		return consumer.Permanent(errHandler)
	}
	told := make(chan string, 2)
	b.cfg.OnSetAside = func(_ context.Context, f consumer.Failure) { told <- f.Message.ID }
	stop := b.start()
	b.publish(sample("m1"))
	<-(<-traps).Sprung()
	b.requireAside(1)
	stop()
	close(told)
	require.Equal(t, "m1", <-told)
	require.Empty(t, told)
}

// A time outside PostgreSQL's range must not prevent storing and retrying a message.
func TestSetAsideWithAnyTime(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	times := []time.Time{
		time.UnixMilli(1<<63 - 1), time.UnixMilli(-1 << 62), time.Unix(1<<62, 0), time.Unix(1<<40, 0), time.Unix(-1<<40, 0),
		time.Date(294277, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(294276, 12, 31, 23, 59, 59, 999_999_999, time.UTC),
		time.Date(-4713, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(-4712, 1, 1, 0, 0, 0, 0, time.UTC),
	}
	for i, at := range times {
		m := sample(fmt.Sprint("m", i))
		m.Time = at
		b.setAside(failure(m, 0))
	}
	for range times {
		f, err := b.retry(succeed)
		require.NoError(t, err)
		require.NotNil(t, f)
	}
}

// A message whose insert a trigger suppresses must not count as set aside.
func TestSetAsideThatIsNotStored(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.keepsRows("insert")
	_, err := b.SetAside(b.ctx, subscriber, failure(sample("m1"), 0))
	require.Error(t, err)
	require.Zero(t, b.Processed(t))
}

// The final failure must be reported even if the response to its commit is lost, because no retry follows.
func TestFinalFailureIsReportedAfterLostResponse(t *testing.T) {
	b, told := newLostResponseFixture(t)
	stop := b.start()
	b.publish(sample("m1"))
	require.Eventually(t, func() bool {
		return b.Int(t, "select count(*) from %s.failed_messages where attempts = 2 and next_attempt_at is null") == 1
	}, waitTimeout, tick)
	stop()
	require.Len(t, told, 1)
	require.Equal(t, 2, (<-told).Attempts)
}

func TestFinalFailureIsNotReportedForALostCommit(t *testing.T) {
	b, told := newLostResponseFixture(t)
	b.MustExec(t, `create function %s.disconnect() returns trigger language plpgsql as $$
begin perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60); return null; end $$;
create constraint trigger disconnect after update on %s.failed_messages initially deferred
for each row when (new.attempts = 2) execute function %s.disconnect()`)
	var runs atomic.Int32
	b.cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error {
		if runs.Add(1) <= 2 {
			return errHandler
		}
		return nil
	})
	stop := b.start()
	b.publish(sample("m1"))
	require.Eventually(t, func() bool {
		b.MustExec(t, `update %s.failed_messages set next_attempt_at = now()
where ctid in (select ctid from %s.failed_messages where next_attempt_at > now() for update skip locked)`) // spares the wait for the lease
		return runs.Load() > 2
	}, waitTimeout, tick)
	stop()
	require.Empty(t, told)
}

// deadLetters takes every message.
type deadLetters struct{ published chan string }

func (d deadLetters) Publish(_ context.Context, f consumer.Failure) error {
	d.published <- f.Message.ID
	return nil
}

func TestDeadLetterIsReportedAfterLostResponse(t *testing.T) {
	b, told := newLostResponseFixture(t)
	dead := deadLetters{make(chan string, 10)}
	b.cfg.DeadLetter = dead
	stop := b.start()
	b.publish(sample("m1"))
	<-dead.published
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.failed_messages") == 0 }, waitTimeout, tick)
	stop()
	require.Len(t, told, 1)
}

// newLostResponseFixture returns a runner whose messages fail once immediately and once in a delayed
// retry. The response to the next commit is lost.
func newLostResponseFixture(t *testing.T) (*runnerFixture, chan consumer.Failure) {
	b := newRunnerFixture(t)
	proxy, through := faultproxy.InFrontOf(t, pgtest.URL(t))
	b.cfg.Inbox = b.inboxThrough(through)
	b.cfg.Attempts, b.cfg.RetryLater = 1, []time.Duration{time.Millisecond}
	b.cfg.Probe = consumer.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}
	b.cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
		if m.Attempt == 2 {
			proxy.CutBefore(faultproxy.Reply, "COMMIT\x00")
		}
		return errHandler
	})
	told := make(chan consumer.Failure, 10)
	b.cfg.OnSetAside = func(_ context.Context, f consumer.Failure) { told <- f }
	return b, told
}

// A message whose type was sanitized for storage must not be skipped as unknown.
func TestSkipUnknownKeepsSanitizedType(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	mux := consumer.Mux[pgx.Tx]{
		Handlers: map[string]consumer.Handler[pgx.Tx]{
			"bezahlt/f\xfcr": consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				return b.record(ctx, tx, []*consumer.Message{m})
			}),
		},
		Unknown: consumer.SkipUnknown,
	}
	m := sample("m1")
	m.Type = "bezahlt/f\xfcr"
	b.setAside(failure(m, 0))
	_, err := stubinbox.RetryOne(b.ctx, b.Inbox, subscriber, func(ctx context.Context, tx pgx.Tx, f consumer.Failure) error {
		return mux.Handle(ctx, tx, f.Message)
	}, again)
	require.Equal(t, 1, b.Int(t, "select (select count(*) from %s.effects) + (select count(*) from %s.failed_messages)"),
		"the message has neither had its effect nor stayed in the table: %v", err)
}
