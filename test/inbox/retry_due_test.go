package inbox_test

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// dueRetries is a backlog in failed_messages with the IDs 0, 1, 2 and so on.
type dueRetries struct {
	*pgtest.DB
	t testing.TB
}

// newDueRetries makes later messages more overdue. key is an SQL expression of the ID i, and is also the topic.
func newDueRetries(t testing.TB, n int, key string) dueRetries {
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) select 'billing', i from generate_series(0, $1::int - 1) i`, n)
	db.MustExec(t, `insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, next_attempt_at,
		message_type, topic, message_key, body, header_keys, header_values, position)
		select 'billing', i, 'failed', '', 3, now() - i * interval '1s', '', k, convert_to(k, 'utf8'), '', '{}', '{}', ''
		from generate_series(0, $1::int - 1) i, cast(`+key+` as text) k order by i`, n)
	return dueRetries{db, t}
}

// start runs a runner with its own pool and inbox, like a separate process.
func (d dueRetries) start(workers int, handle func(context.Context, *consumer.Message) error, paused ...string) *consumer.Runner[pgx.Tx] {
	cfg, err := pgxpool.ParseConfig(pgtest.URL(d.t))
	require.NoError(d.t, err)
	cfg.MaxConns = int32(workers + 2)
	pool, err := pgxpool.NewWithConfig(d.t.Context(), cfg)
	require.NoError(d.t, err)
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: d.Schema})
	require.NoError(d.t, err)
	r, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "billing", Source: memory.New(), Inbox: in, Workers: workers, RetryPoll: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		Unordered: true,
		Handler:   consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, _ pgx.Tx, m *consumer.Message) error { return handle(ctx, m) }),
	})
	require.NoError(d.t, err)
	for _, topic := range paused {
		r.Pause(topic)
	}
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(d.t, r.Run(d.t.Context())) })
	d.t.Cleanup(func() { running.Wait(); pool.Close() })
	return r
}

func (d dueRetries) awaitLeft(n int) {
	d.t.Helper()
	require.Eventually(d.t, func() bool { return d.Int(d.t, `select count(*) from %s.failed_messages`) == n }, 25*time.Second, 30*time.Millisecond)
}

// Guarantee: C3.
func TestDueRetriesKeepKeyOrderBesideASlowOne(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{1, 2} {
		t.Run(fmt.Sprint(processes, " processes"), func(t *testing.T) {
			t.Parallel()
			const keys = 5
			d, release := newDueRetries(t, 12*keys, "mod(i, 5)"), make(chan struct{})
			var finished [keys]atomic.Int32
			for range processes {
				d.start(3, func(ctx context.Context, m *consumer.Message) error {
					i, _ := strconv.Atoi(m.ID)
					assert.EqualValues(t, i/keys, finished[i%keys].Load(), "message %d", i)
					if i == keys-1 {
						select {
						case <-release:
						case <-ctx.Done():
						}
					}
					finished[i%keys].Add(1)
					return nil
				})
			}
			d.awaitLeft(12)
			close(release)
			d.awaitLeft(0)
		})
	}
}

func TestDueRetriesSkipPausedTopics(t *testing.T) {
	t.Parallel()
	d := newDueRetries(t, 24, "i / 12")
	r := d.start(1, func(context.Context, *consumer.Message) error { return nil }, "1")
	d.awaitLeft(12)
	require.Equal(t, 12, d.Int(t, `select count(*) from %s.failed_messages where topic = '1' and next_attempt_at < failed_at`), "rows were not touched")
	r.Resume("1")
	d.awaitLeft(0)
}
