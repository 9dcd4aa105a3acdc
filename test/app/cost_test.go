package app

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/outbox"
)

// costFixture runs an app in simulated time, on a private server that counts statements and pages.
// Simulated time does not advance while a statement runs.
type costFixture struct {
	t      *testing.T
	url    string
	admin  *pgx.Conn
	app    *ackafter.App
	broker *memory.Broker
}

// usage is what the server has counted for one statement.
type usage struct {
	sql          string
	calls, pages int
}

func testCost(t *testing.T, test func(*costFixture)) {
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{Settings: map[string]string{
		"shared_preload_libraries": "pg_stat_statements", "autovacuum": "off",
	}})
	synctest.Test(t, func(t *testing.T) {
		f := &costFixture{t: t, url: server.URL(), broker: memory.New()}
		f.admin = f.connect()
		f.exec("create extension pg_stat_statements")
		var err error
		f.app, err = ackafter.Open(t.Context(), ackafter.Config{
			DatabaseURL: f.url, Keep: 30 * day, SkipSignalHandling: true, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		t.Cleanup(func() {
			f.app.Close()
			time.Sleep(time.Second) // the pool's last health check
		})
		test(f)
	})
}

// connect returns a connection whose statements are not counted.
func (f *costFixture) connect() *pgx.Conn {
	conn, err := pgx.Connect(f.t.Context(), f.url)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close(context.Background()) })
	_, err = conn.Exec(f.t.Context(), "set pg_stat_statements.track = none")
	require.NoError(f.t, err)
	return conn
}

func (f *costFixture) exec(sql string, args ...any) {
	_, err := f.admin.Exec(f.t.Context(), sql, args...)
	require.NoError(f.t, err)
}

// run starts a consumer whose handler writes an event. The handler fails once for a message that has a type.
func (f *costFixture) run(source consumer.Source) {
	failed := map[string]bool{}
	f.app.Consume(ackafter.Consumer{Name: "billing", Source: source,
		Configure: func(c *consumer.Config[pgx.Tx]) { c.Attempts = 1 },
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if m.Type != "" && !failed[m.ID] {
				failed[m.ID] = true
				return assert.AnError
			}
			return outbox.Write(ctx, tx, outbox.Event{Topic: "booked", Key: m.ID, Type: "booked"})
		})})
	done := make(chan error)
	go func() { done <- f.app.Run(f.t.Context()) }()
	f.t.Cleanup(func() { require.NoError(f.t, <-done) })
}

// count returns the usage of each statement that the app sends during work, by its query ID.
func (f *costFixture) count(work func()) map[int64]usage {
	f.exec("select pg_stat_statements_reset()")
	work()
	all := map[int64]usage{}
	var id int64
	var u usage
	rows, _ := f.admin.Query(f.t.Context(), `select queryid, query, calls, shared_blks_hit + shared_blks_read from pg_stat_statements`)
	_, err := pgx.ForEachRow(rows, []any{&id, &u.sql, &u.calls, &u.pages}, func() error {
		all[id] = u
		return nil
	})
	require.NoError(f.t, err)
	return all
}

// checkpointedSource makes the runner verify checkpoints, as it does for Kafka. A real broker cannot
// run in simulated time.
type checkpointedSource struct{ consumer.Source }

func (checkpointedSource) Traits() consumer.Traits { return consumer.Traits{Rewinds: true} }

func (s checkpointedSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	checkpoint.Attach(ctx)
	return s.Source.Run(ctx, serve)
}

// connectionSetup matches the statements of a new connection. Their number depends on the scheduler, because two timers that fire
// together need a second connection only if their statements overlap.
var connectionSetup = regexp.MustCompile(`^(set |select pg_backend_pid|select pg_catalog\.current_setting)`)

func TestIdleConsumerSendsTwoStatementsASecond(t *testing.T) {
	for _, checkpoints := range []bool{false, true} {
		t.Run(fmt.Sprint("checkpoints=", checkpoints), func(t *testing.T) {
			testCost(t, func(f *costFixture) {
				const seconds = 600
				var source consumer.Source = f.broker
				if checkpoints {
					source = checkpointedSource{source}
				}
				f.run(source)
				time.Sleep(5 * time.Minute)
				var total int
				var verified bool
				for _, u := range f.count(func() { time.Sleep(seconds * time.Second) }) {
					f.t.Logf("%4d %.100q", u.calls, u.sql)
					if !connectionSetup.MatchString(u.sql) {
						total += u.calls
					}
					verified = verified || strings.Contains(u.sql, "next_offset")
				}
				require.Equal(f.t, checkpoints, verified)
				require.Greater(f.t, total, seconds, "it polls for retries every second")
				require.LessOrEqual(f.t, total, 2*seconds)
			})
		})
	}
}

// traffic sends new messages, a duplicate and a message that needs a retry, and then leaves the app idle.
func (f *costFixture) traffic() {
	for range 8 { // the server considers a generic plan after five executions
		id := rand.Text()
		f.broker.Publish(&consumer.Message{ID: id, Key: []byte(id)}, &consumer.Message{ID: id, Key: []byte(id)},
			&consumer.Message{ID: id + "-retried", Key: []byte(id), Type: "fails once"})
		require.NoError(f.t, f.broker.Drained(f.t.Context()))
		f.exec("update ackafter.failed_messages set next_attempt_at = now() where message_id = $1", id+"-retried")
		time.Sleep(3 * time.Second)
	}
	time.Sleep(5 * time.Minute) // the longest interval of a periodic statement
}

// store adds n records, and n failed messages that are due after the given interval, or never.
func (f *costFixture) store(n int, dueIn *string) {
	f.exec(`with ids as (select gen_random_uuid()::text as id from generate_series(1, $1::int)),
records as (insert into ackafter.processed_messages (subscriber_id, message_id) select 'billing', id from ids)
insert into ackafter.failed_messages (subscriber_id, message_id, reason, error, attempts, next_attempt_at,
	message_type, topic, message_key, body, header_keys, header_values, position)
select 'billing', id, 'failed', '', 1, now() + $2::text::interval, '', '', convert_to(id, 'utf8'), 'x', '{}', '{}', '' from ids`, n, dueIn)
}

// drainBacklog inserts and deletes n retries and n events, which leaves their dead rows.
func (f *costFixture) drainBacklog(n int) {
	hourAgo := "-1 hour"
	f.store(n, &hourAgo)
	f.exec(`insert into ackafter.outbox (shard, id, aggregatetype, type) select i % 16, i, 'booked', 'booked' from generate_series(1, $1::int) i`, n)
	f.exec("delete from ackafter.failed_messages where next_attempt_at is not null; delete from ackafter.outbox")
}

// The app runs throughout, so each state uses the plans that the server has cached in the previous one.
func TestPagesReadDoNotGrowWithTablesOrTheirHistory(t *testing.T) {
	testCost(t, func(f *costFixture) {
		const (
			rows  = 1000
			slack = 50 // an empty table has no pages at all
		)
		f.exec("vacuum analyze")
		f.app.Publish(memory.NewPublisher(memory.New()), func(c *outbox.Config) { c.Poll = 2 * time.Second })
		f.run(f.broker)
		f.traffic()
		fresh := f.count(f.traffic)
		require.Greater(f.t, len(fresh), 20)
		check := func(state string, exempt ...string) {
			for id, u := range f.count(f.traffic) {
				if slices.ContainsFunc(exempt, func(part string) bool { return strings.Contains(u.sql, part) }) {
					f.t.Logf("%s: %d pages in %d calls of %.100q", state, u.pages, u.calls, u.sql)
					continue
				}
				before := fresh[id].pages / max(1, fresh[id].calls)
				assert.LessOrEqual(f.t, u.pages/u.calls, 4*before+slack, "%s: pages in each of %d calls of %.400q", state, u.calls, u.sql)
			}
		}

		f.store(rows, nil)
		check("more rows")
		f.store(9*rows, nil)
		check("ten times the rows")

		f.exec("delete from ackafter.failed_messages")
		f.drainBacklog(10 * rows)
		f.exec("vacuum (analyze, truncate false)")
		f.traffic()
		f.store(10*rows, nil)
		check("statistics that show empty tables")

		f.exec("vacuum analyze")
		_, err := f.connect().Exec(f.t.Context(), "begin isolation level repeatable read; select 1")
		require.NoError(f.t, err)
		f.drainBacklog(10 * rows)
		for range 120 { // the heartbeats of an hour
			f.exec("update ackafter.workers set seen_at = now()")
		}
		f.traffic()
		// Polls start at a remembered position. At longer intervals, these two statements start at the beginning
		// of their index instead, to find rows that a late commit, an operator or a restore has put below that
		// position. They must then read the entries of the deleted rows that the snapshot can still see.
		const countOfDueRetries, outboxPoll = ") waiting", "with ordinality as shards"
		// The rare search for expired heartbeats reads their old versions too. An index on their time would slow down each heartbeat.
		const expiredHeartbeats = `delete from "ackafter".workers where ctid`
		check("an old snapshot", countOfDueRetries, outboxPoll, expiredHeartbeats)
	})
}
