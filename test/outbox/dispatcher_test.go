package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/outbox"
)

func (s *fixture) awaitState(d *outbox.Dispatcher, state consumer.State) {
	s.t.Helper()
	s.await(string(state), func() bool { return d.Health().State == state })
}

func TestNewReportsAllConfigErrors(t *testing.T) {
	_, err := outbox.New(outbox.Config{Workers: -1, RetryLater: []time.Duration{-1}, Schema: "\n"})
	for _, field := range []string{"Pool", "Publisher", "Workers", "RetryLater[0]", "Schema"} {
		require.ErrorContains(t, err, "outbox.Config."+field)
	}
}

func TestStartWithoutTheTable(t *testing.T) {
	t.Parallel()
	s := fixtureOn(t, pgtest.WithoutFeatures(t))
	require.ErrorIs(t, s.dispatcher(outbox.Config{}).Run(t.Context()), migrations.ErrOutdated)
}

func TestStartListsSufficientGrants(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, "create role %s; grant usage on schema %s to %s")
	t.Cleanup(func() { _, _ = s.Exec(context.Background(), s.SQL("drop owned by %s; drop role %s")) })
	pool := s.poolWith(func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["role"], c.MaxConns = s.Schema, 1 })
	err := s.dispatcher(outbox.Config{Pool: pool}).Run(t.Context())
	require.ErrorContains(t, err, "lacks privileges: ")
	_, grants, _ := strings.Cut(err.Error(), "lacks privileges: ")
	s.MustExec(t, grants)

	s.failWith(func(m *consumer.Message) error {
		if m.Attempt < 3 {
			return errors.New("later")
		}
		return nil
	})
	s.write(lane("t", "0", "1")...)
	s.dispatch(outbox.Config{Pool: pool, RetryLater: fastRetries()})
	s.awaitRows(0, "outbox")
	s.awaitRows(0, "failed_messages")
	require.Equal(t, numbers(2), ids(s.published()))
}

func TestDatabaseOutage(t *testing.T) {
	s := newFixture(t)
	proxy, url := faultproxy.InFrontOf(t, pgtest.URL(t))
	proxy.Refuse()
	d := s.dispatch(outbox.Config{Pool: s.pool(url)})
	s.await("a reason for the slow start", func() bool { return d.Health().Reason != "" })
	proxy.Accept()
	s.awaitState(d, consumer.Running)
	proxy.Refuse()
	proxy.Cut()
	s.awaitState(d, consumer.Paused)
	s.write(lane("t", "0", "1")...)
	proxy.Accept()
	require.Equal(t, numbers(2), ids(s.published()))
	s.awaitState(d, consumer.Running)
}

func TestBrokenPublisherLosesNothing(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0", "1")...)
	var calls atomic.Int32
	s.dispatch(outbox.Config{Publisher: publisherFunc(func(ctx context.Context, ms []*consumer.Message) []error {
		switch calls.Add(1) {
		case 1:
			panic("bug")
		case 2:
			return []error{nil}
		case 3:
			runtime.Goexit()
		case 4:
			return []error{(*url.Error)(nil), (*url.Error)(nil)}
		}
		return s.Publish(ctx, ms)
	})})
	require.Equal(t, numbers(2), ids(s.published()))
}

func TestPanicInCloseIsAnError(t *testing.T) {
	s := newFixture(t)
	d := s.dispatcher(outbox.Config{Publisher: closingPublisher{func(context.Context, []*consumer.Message) []error { panic("bug") }}})
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- d.Run(ctx) }()
	s.awaitState(d, consumer.Running)
	cancel()
	require.ErrorContains(t, <-result, "has panicked: bug")
}

// stuck returns a publisher that ignores its context and blocks until it is released.
func stuck() (p publisherFunc, entered <-chan struct{}, release func()) {
	in, out := make(chan struct{}), make(chan struct{})
	enter := sync.OnceFunc(func() { close(in) })
	return func(context.Context, []*consumer.Message) []error { enter(); <-out; return nil }, in, func() { close(out) }
}

func TestShutdownFinishesTheBatch(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0")...)
	publisher, entered, release := stuck()
	d := s.dispatcher(outbox.Config{Publisher: publisher, DrainTimeout: waitTimeout})
	stop := s.run(d)
	<-entered
	go stop()
	s.awaitState(d, consumer.Draining)
	release()
	s.awaitState(d, consumer.Stopped)
	require.Zero(t, s.Int(t, "select count(*) from %s.outbox"))
}

func TestFrozenDispatcherLosesItsShard(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0")...)
	publisher, entered, release := stuck()
	defer release()
	s.dispatch(outbox.Config{Publisher: publisher, PublishTimeout: time.Millisecond, DatabaseTimeout: 10 * time.Second})
	<-entered
	s.dispatch(outbox.Config{})
	require.Equal(t, numbers(1), ids(s.published()))
}

func TestNilValuesAreRejected(t *testing.T) {
	_, err := outbox.New(outbox.Config{Publisher: (*fixture)(nil)})
	require.ErrorContains(t, err, "outbox.Config.Publisher")
	require.ErrorContains(t, outbox.Write(t.Context(), (*pgxpool.Tx)(nil), lane("t", "0")...), "tx is nil")
	require.ErrorContains(t, outbox.WriteSQL(t.Context(), (*sql.Tx)(nil), lane("t", "0")...), "tx is nil")
	_, err = outbox.Status(t.Context(), nil, "")
	require.ErrorContains(t, err, "nil")
}

func TestStuckPublisherIsReportedUntilItReturns(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0")...)
	publisher, entered, release := stuck()
	d := s.dispatch(outbox.Config{Publisher: publisher, PublishTimeout: time.Millisecond, AbandonTimeout: time.Second})
	<-entered
	assert.Eventually(t, func() bool { return d.Health().State == consumer.Stalled }, waitTimeout, 20*time.Millisecond)
	overdue := d.Health().Overdue
	release()
	require.Len(t, overdue, 1)
	require.Equal(t, "0", overdue[0].ID)
	s.awaitRows(0, "outbox")
	s.awaitState(d, consumer.Running)
	require.Empty(t, d.Health().Overdue)
}

// closingPublisher is a publisher whose Close blocks for as long as its Publish.
type closingPublisher struct{ publisherFunc }

func (p closingPublisher) Close() error { return errors.Join(p.Publish(context.Background(), nil)...) }

func TestStuckPublisherIsAbandonedAtShutdown(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0")...)
	publisher, entered, release := stuck()
	defer release()
	pool := s.pool(pgtest.URL(t))
	d := s.dispatcher(outbox.Config{
		Pool: pool, Publisher: closingPublisher{publisher},
		PublishTimeout: time.Hour, DrainTimeout: time.Millisecond, AbandonTimeout: 10 * time.Millisecond,
	})
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- d.Run(ctx) }()
	<-entered
	cancel()
	s.await("the end of Run", func() bool { return len(result) > 0 })
	require.ErrorContains(t, <-result, "AbandonTimeout")
	s.await("an overdue call", func() bool { return len(d.Health().Overdue) == 1 })
	s.await("the release of the connection", func() bool { return pool.Stat().AcquiredConns() == 0 })
	s.dispatch(outbox.Config{})
	require.Equal(t, numbers(1), ids(s.published()))
}

func TestPublisherThatSendsNothingInTimePauses(t *testing.T) {
	s := newFixture(t)
	s.write(lane("t", "0")...)
	d := s.dispatch(outbox.Config{PublishTimeout: time.Millisecond, Publisher: publisherFunc(func(ctx context.Context, _ []*consumer.Message) []error {
		<-ctx.Done()
		return []error{brokers.ErrNotSent}
	})})
	s.awaitState(d, consumer.Paused)
	require.Contains(t, d.Health().Reason, "PublishTimeout")
}
