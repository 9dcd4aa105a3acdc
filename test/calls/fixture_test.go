package calls

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/handlertx/slowcall"
	"github.com/ackafter/ackafter/steps"
)

func TestMain(m *testing.M) {
	if isCrashingWorker() {
		runCrashingWorker()
		return
	}
	goleak.VerifyTestMain(m)
}

const subscriber = "billing"

type (
	config  = consumer.Config[pgx.Tx]
	handler = consumer.HandlerFunc[pgx.Tx]
)

// fixture has the schema and the provider of one test.
type fixture struct {
	t  *testing.T
	db *pgtest.DB

	calls   atomic.Int32 // that the provider has received
	respond func()       // ends them, and all later ones
	gate    chan struct{}
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureOn(t, pgtest.New(t))
}

func newFixtureOn(t *testing.T, db *pgtest.DB) *fixture {
	t.Helper()
	f := &fixture{t: t, db: db, gate: make(chan struct{})}
	f.respond = sync.OnceFunc(func() { close(f.gate) })
	db.MustExec(t, "create table %s.bookings (n serial, entry text)")
	return f
}

// call is the function of a step.
func (f *fixture) call(ctx context.Context, _ string) (string, error) {
	f.calls.Add(1)
	select {
	case <-f.gate:
		return "receipt", nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (f *fixture) awaitCalls(n int) {
	f.t.Helper()
	poll.Equal(f.t, "the calls", n, func() int { return int(f.calls.Load()) })
}

func (f *fixture) book(ctx context.Context, tx pgx.Tx, entry string) error {
	return inbox.ExecOne(ctx, tx, f.db.SQL("insert into %s.bookings (entry) values ($1)"), entry)
}

// expectBookings waits until the table has exactly these entries.
func (f *fixture) expectBookings(entries ...string) {
	f.t.Helper()
	poll.Equal(f.t, "the bookings", strings.Join(entries, ", "), func() string {
		return f.text("select coalesce(string_agg(entry, ', ' order by n), '') from %s.bookings")
	})
}

func (f *fixture) text(sql string) (value string) {
	f.t.Helper()
	require.NoError(f.t, f.db.QueryRow(f.t.Context(), f.db.SQL(sql)).Scan(&value))
	return value
}

func (f *fixture) count(from string) int {
	f.t.Helper()
	return f.db.Int(f.t, "select count(*) from %s."+from)
}

// replica is one runner.
type replica struct {
	f      *fixture
	source *memory.Broker
	steps  *steps.Store
	runner *consumer.Runner[pgx.Tx]
	log    syncBuffer
	stop   func() error
}

// newReplica returns a replica that has not started.
func (f *fixture) newReplica() *replica {
	f.t.Helper()
	r := &replica{f: f, source: memory.New()}
	var err error
	r.steps, err = steps.New(f.db.Pool, steps.Config{Schema: f.db.Schema, MaxConns: 2, CallTimeout: 2 * poll.Timeout, Logger: r.logger()})
	require.NoError(f.t, err)
	f.t.Cleanup(r.steps.Close)
	return r
}

func (r *replica) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(&r.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// withoutSetting makes a replica one that does not have ConcurrentCalls yet.
func withoutSetting(c *config) { c.ConcurrentCalls = 0 }

// start runs the replica with two transactions, until the test ends.
func (r *replica) start(h handler, changes ...func(*config)) {
	t := r.f.t
	t.Helper()
	in, err := inbox.NewWithConfig(r.f.db.Pool, inbox.Config{Schema: r.f.db.Schema})
	require.NoError(t, err)
	c := config{
		Subscriber: subscriber, Source: r.source, Inbox: in, Handler: h, Logger: r.logger(),
		ConcurrentCalls: 50, Workers: 2, HandlerTimeout: 2 * poll.Timeout, RetryPoll: 20 * time.Millisecond,
	}
	for _, change := range changes {
		change(&c)
	}
	r.runner, err = consumer.New(c)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.runner.Run(ctx) }()
	r.stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	t.Cleanup(func() {
		r.f.respond()
		assert.NoError(t, r.stop())
		if t.Failed() {
			t.Log(r.log.String())
		}
	})
}

// send publishes a message whose body is its ID, for each text such as "id" or "id/key". The default key is its own.
func (r *replica) send(texts ...string) {
	for _, text := range texts {
		id, key, _ := strings.Cut(text, "/")
		r.source.Publish(&consumer.Message{ID: id, Key: []byte(cmp.Or(key, "key of "+id)), Body: []byte(id)})
	}
}

func (r *replica) step(ctx context.Context) error {
	_, err := steps.Do(ctx, r.steps.FromContext(ctx), "charge", r.f.call)
	return err
}

// charge is a handler with a setting and two steps, of which only the second calls the provider. It books its message's
// body, and checks that the setting and the first result are still those of that message.
func (r *replica) charge(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	if _, err := tx.Exec(ctx, "select set_config('app.message', $1, true)", m.ID); err != nil {
		return err
	}
	quote, err := steps.Do(ctx, r.steps.FromContext(ctx), "quote", func(context.Context, string) (string, error) { return m.ID, nil })
	if err != nil {
		return err
	}
	if err := r.step(ctx); err != nil {
		return err
	}
	var setting string
	if err := tx.QueryRow(ctx, "select coalesce(current_setting('app.message', true), '')").Scan(&setting); err != nil {
		return err
	}
	assert.Equal(r.f.t, m.ID, setting, "the setting after the calls")
	assert.Equal(r.f.t, m.ID, quote, "the result of the first step")
	return r.f.book(ctx, tx, string(m.Body))
}

// storedFirst makes each message a delayed retry of h.
func storedFirst(h handler) handler {
	var seen sync.Map
	return func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if _, again := seen.LoadOrStore(m.ID, nil); !again {
			return consumer.Postpone(time.Millisecond, time.Hour, errors.New("not yet"))
		}
		return h(ctx, tx, m)
	}
}

// awaitWaits waits until attempts have given way to a running call n times.
func (r *replica) awaitWaits(n int) {
	r.f.t.Helper()
	poll.Until(r.f.t, "a copy waits", func() bool { return r.waits() >= n })
}

func (r *replica) waits() int { return strings.Count(r.log.String(), slowcall.ErrInCall.Error()) }

// awaitSettled waits until the replica has acknowledged all that it has received.
func (r *replica) awaitSettled() {
	r.f.t.Helper()
	ctx, cancel := context.WithTimeout(r.f.t.Context(), poll.Timeout)
	defer cancel()
	require.NoError(r.f.t, r.source.Drained(ctx))
}

type syncBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}
