package inbox_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

const (
	subscriber = "billing"
	// waitTimeout exceeds the pause that follows a slow sweep on a busy machine.
	waitTimeout = 90 * time.Second
	tick        = 20 * time.Millisecond
)

var errHandler = errors.New("the handler says no")

// fixture is one test's schema. Its effects table has one row per committed handler call.
type fixture struct {
	*pgtest.DB
	*inbox.Inbox
	t   *testing.T
	ctx context.Context
}

func newFixture(t *testing.T, cfg inbox.Config) *fixture {
	t.Helper()
	t.Parallel()
	return fixtureOn(t, pgtest.New(t), cfg)
}

func fixtureOn(t *testing.T, db *pgtest.DB, cfg inbox.Config) *fixture {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	t.Cleanup(cancel)
	db.MustExec(t, "create table %s.effects (id text not null)")
	cfg.Schema = db.Schema
	in, err := inbox.NewWithConfig(db.Pool, cfg)
	require.NoError(t, err)
	return &fixture{DB: db, Inbox: in, t: t, ctx: ctx}
}

// inboxOn returns an inbox with a pool of its own, until the test ends.
func (b *fixture) inboxOn(pc *pgxpool.Config, cfg inbox.Config) *inbox.Inbox {
	b.t.Helper()
	pool, err := pgxpool.NewWithConfig(b.ctx, pc)
	require.NoError(b.t, err)
	b.t.Cleanup(pool.Close)
	cfg.Schema = cmp.Or(cfg.Schema, b.Schema)
	in, err := inbox.NewWithConfig(pool, cfg)
	require.NoError(b.t, err)
	return in
}

// inboxThrough is inboxOn for the URL of a proxy.
func (b *fixture) inboxThrough(url string) *inbox.Inbox {
	b.t.Helper()
	pc, err := pgxpool.ParseConfig(url)
	require.NoError(b.t, err)
	return b.inboxOn(pc, inbox.Config{})
}

// connectSpares leaves n idle connections in the pool beside the handler's. After a handler has
// closed its connection, the inbox reports an outage unless another one responds within a second,
// and on a busy machine connecting takes longer.
func (b *fixture) connectSpares(n int) {
	b.t.Helper()
	conn, err := b.Pool.Acquire(b.ctx)
	require.NoError(b.t, err)
	defer conn.Release()
	if n > 0 {
		b.connectSpares(n - 1)
	}
}

func message(id, body string) *consumer.Message {
	m := &consumer.Message{ID: id, Body: []byte(body), Attempt: 1}
	if body != "" {
		m.Hash = []byte((body + "················")[:16])
	}
	return m
}

// sampleHeader has the ID of a sample.
const sampleHeader = "sample-of"

// sample returns a message whose body and header name its ID, so that checkSample notices the content of another message.
// A test that changes the ID or the body uses message instead.
func sample(id string) *consumer.Message {
	m := message(id, sampleBody(id))
	m.Headers = consumer.Headers{{Key: sampleHeader, Value: []byte(id)}}
	return m
}

func sampleBody(id string) string { return id + " is the ID of this sample" }

// checkSample fails the test if m has a part of a sample, but not the whole of its own.
func checkSample(t testing.TB, m *consumer.Message) {
	if of, ok := m.Headers.Lookup(sampleHeader); ok || strings.HasSuffix(string(m.Body), sampleBody("")) {
		assert.Equal(t, m.ID, string(of), "the header")
		assert.Equal(t, sampleBody(m.ID), string(m.Body))
	}
}

type apply = func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error

// record is a handler that has an effect for each message.
func (b *fixture) record(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
	for _, m := range fresh {
		checkSample(b.t, m)
		if _, err := tx.Exec(ctx, b.SQL("insert into %s.effects values ($1)"), m.ID); err != nil {
			return err
		}
	}
	return nil
}

func (b *fixture) process(f apply, ms ...*consumer.Message) ([]consumer.Verdict, error) {
	return b.Process(b.ctx, subscriber, ms, f)
}

func (b *fixture) requireEffects(n int) {
	b.t.Helper()
	require.Equal(b.t, n, b.Int(b.t, "select count(*) from %s.effects"), "effects")
	require.Equal(b.t, n, b.Processed(b.t), "rows in processed_messages")
}

// requireIdle requires that every connection is back in the pool with no open transaction.
func (b *fixture) requireIdle() {
	b.t.Helper()
	require.Eventually(b.t, func() bool { return b.Pool.Stat().AcquiredConns() == 0 },
		waitTimeout, tick, "connections that were not given back") // pgx takes up to 15 s to close one in the background
	for _, c := range b.Pool.AcquireAllIdle(b.ctx) {
		require.EqualValues(b.t, 'I', c.Conn().PgConn().TxStatus(), "an open transaction in the pool")
		c.Release()
	}
}

func verdicts(vs ...consumer.Verdict) []consumer.Verdict { return vs }
