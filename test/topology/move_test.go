package topology

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
	"github.com/ackafter/ackafter/workers"
)

// The test follows "Moving to another server" in docs/migrations.md, with that page's commands. Payouts without
// idempotency keys keep arriving. The service also has a timer, and a failed command that blocks its key.
func TestMoveByLogicalReplicationLosesNothing(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "pg_dump")
	servers.RequireProgram(t, "psql")
	t.Run("with a stop", func(t *testing.T) {
		t.Parallel()
		m := newMove(t)
		service := m.start(m.old.URL())
		m.replicate()
		service.stop()
		m.switchOver()
		m.finish(m.start(m.next.URL()))
	})
	t.Run("with PAUSE", func(t *testing.T) {
		t.Parallel()
		ctx := t.Context()
		m := newMove(t)
		bouncer, err := servers.StartPgBouncer(ctx, t.TempDir(), m.old.URL(), servers.PgBouncerConfig{
			Settings: map[string]string{"admin_users": "postgres"},
		})
		servers.Require(t, err)
		t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
		service := m.start(bouncer.URL() + "&default_query_exec_mode=cache_describe")
		m.replicate()

		control, err := workers.New(service.app.Pool(), workers.Config{})
		require.NoError(t, err)
		payouts := workers.Target{Subscriber: "payouts"}
		require.NoError(t, control.Pause(ctx, payouts, "move"))
		confirmed, err := control.Wait(ctx, payouts) // as `ackafter pause` does
		require.NoError(t, err)
		require.Len(t, confirmed, 1)
		m.paused.Store(true)
		require.NoError(t, bouncer.Console(ctx, "PAUSE"))
		m.switchOver()
		require.NoError(t, bouncer.Redirect(ctx, m.next.URL()))
		require.NoError(t, bouncer.Console(ctx, "RESUME"))
		m.paused.Store(false)
		require.NoError(t, control.Resume(ctx, payouts, ""))
		m.finish(service)
	})
}

const payoutKeys = 5

// move has the two servers, and the bank that both use.
type move struct {
	t         *testing.T
	old, next *servers.PostgreSQL
	scripts   []string // of the page
	repaired  atomic.Bool
	paused    atomic.Bool // the workers have confirmed a pause
	requested atomic.Int32

	mu   sync.Mutex
	paid map[string]int
}

func newMove(t *testing.T) *move {
	page, err := os.ReadFile("../../docs/migrations.md")
	require.NoError(t, err)
	m := &move{t: t, paid: map[string]int{}}
	section := regexp.MustCompile(`(?s)## Moving to another server.*?\n## `).FindString(string(page))
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		m.scripts = append(m.scripts, block[1])
	}
	require.Len(t, m.scripts, 2)
	m.old = pgtest.StartServer(t, servers.PostgreSQLConfig{Settings: map[string]string{"wal_level": "logical"}})
	m.next = pgtest.StartServer(t, servers.PostgreSQLConfig{Settings: map[string]string{
		"wal_retrieve_retry_interval":  "100ms",
		"wal_receiver_status_interval": "1s",
	}})

	// The numbers of a service with a history are beyond those that a new sequence reaches during the test.
	app := m.open(m.old.URL())
	defer app.Close()
	_, err = app.Pool().Exec(t.Context(), `create table ledger (place bigserial primary key, id text, key text);
		select setval(oid, 100000) from pg_class where relkind = 'S'`)
	require.NoError(t, err)
	require.NoError(t, write(t.Context(), app,
		outbox.Event{ID: "fails", Key: "blocked"},
		outbox.Event{ID: "waits", Key: "blocked"},
		outbox.Event{ID: "timer", Key: "later", NotBefore: time.Now().Add(time.Hour)}))
	return m
}

func (m *move) open(url string) *ackafter.App {
	app, err := ackafter.Open(m.t.Context(), ackafter.Config{
		DatabaseURL: url, Keep: 30 * 24 * time.Hour, Timeline: true, SkipSignalHandling: true,
		Logger: slog.New(slog.NewTextHandler(m.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	require.NoError(m.t, err)
	return app
}

func write(ctx context.Context, app *ackafter.App, commands ...outbox.Event) error {
	for i := range commands {
		commands[i].Destination = "payouts"
		commands[i].Topic = "payouts"
	}
	return pgx.BeginFunc(ctx, app.Pool(), func(tx pgx.Tx) error { return outbox.Write(ctx, tx, commands...) })
}

// service is a running app with a producer.
type service struct {
	app                *ackafter.App
	stopProducer, stop func()
}

func (m *move) start(url string) service {
	app := m.open(url)
	app.Consume(ackafter.Consumer{Name: "payouts", Source: app.Local("payouts"), Handler: m.payOut(app.Steps()), Workers: 4})
	ctx, cancel := context.WithCancel(m.t.Context())
	var running, producing sync.WaitGroup
	running.Go(func() { assert.NoError(m.t, app.Run(ctx)) })
	enough := make(chan struct{})
	producing.Go(func() { m.produce(ctx, app, enough) })
	s := service{app: app}
	s.stopProducer = sync.OnceFunc(func() {
		close(enough)
		producing.Wait()
	})
	s.stop = sync.OnceFunc(func() {
		s.stopProducer()
		cancel()
		running.Wait()
		app.Close()
	})
	m.t.Cleanup(s.stop)
	return s
}

func (m *move) produce(ctx context.Context, app *ackafter.App, enough <-chan struct{}) {
	ticker := time.NewTicker(2 * tick)
	defer ticker.Stop()
	for {
		select {
		case <-enough:
			return
		case <-ticker.C:
		}
		n := m.requested.Load()
		if write(ctx, app, outbox.Event{ID: fmt.Sprintf("%06d", n), Key: fmt.Sprint(n % payoutKeys)}) == nil {
			m.requested.Add(1)
		}
	}
}

func (m *move) payOut(store *steps.Store) consumer.HandlerFunc[pgx.Tx] {
	return func(ctx context.Context, tx pgx.Tx, command *consumer.Message) error {
		assert.False(m.t, m.paused.Load(), "the handler of %s began during the pause", command.ID)
		if command.ID == "fails" && !m.repaired.Load() {
			return consumer.Permanent(errors.New("no such account"))
		}
		_, err := steps.Do(ctx, store.FromContext(ctx), "pay", func(context.Context, string) (string, error) {
			<-time.After(4 * tick) // the bank's latency, so that some call is always running
			m.mu.Lock()
			defer m.mu.Unlock()
			m.paid[command.ID]++
			return "po_1", nil
		}, steps.WithoutKeys())
		if err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, `insert into ledger (id, key) values ($1, $2)`, command.ID, string(command.Key))
	}
}

func (m *move) shell(script string) {
	cmd := exec.CommandContext(m.t.Context(), "/bin/sh", "-ec", script)
	cmd.Env = append(cmd.Environ(), "OLD="+m.old.URL(), "NEW="+m.next.URL(), "PSQLRC=/dev/null")
	output, err := cmd.CombinedOutput()
	require.NoError(m.t, err, "%s\n%s", script, output)
	require.NotContains(m.t, string(output), "ERROR")
}

func (m *move) connect(server *servers.PostgreSQL) *pgtest.DB {
	pool, err := pgxpool.New(m.t.Context(), server.URL())
	require.NoError(m.t, err)
	m.t.Cleanup(pool.Close)
	return &pgtest.DB{Pool: pool, Schema: "ackafter"}
}

// replicate runs the first script, and waits until every table is copied.
func (m *move) replicate() {
	old, next := m.connect(m.old), m.connect(m.next)
	poll.Until(m.t, "the service has a history", func() bool { return old.Int(m.t, `select count(*) from ledger`) > 10 })
	m.shell(m.scripts[0])
	poll.Equal(m.t, "tables that are not copied", 0, func() int {
		return next.Int(m.t, `select count(*) from pg_subscription_rel where srsubstate <> 'r'`)
	})
}

// switchOver waits for the last changes, and runs the second script.
func (m *move) switchOver() {
	old := m.connect(m.old)
	var end string
	require.NoError(m.t, old.QueryRow(m.t.Context(), `select pg_current_wal_lsn()::text`).Scan(&end))
	poll.Equal(m.t, "subscriptions that have caught up", 1, func() int {
		return old.Int(m.t, `select count(*) from pg_stat_replication where application_name = 'move' and replay_lsn >= $1::text::pg_lsn`, end)
	})
	m.shell(m.scripts[1])
}

// finish lets more payouts arrive, repairs the failed one, lets the timer become due, and counts the effects.
func (m *move) finish(s service) {
	t, next := m.t, m.connect(m.next)
	moved := m.requested.Load()
	poll.Until(t, "payouts arrive at the new server", func() bool { return m.requested.Load() > moved+10 })
	s.stopProducer()
	m.repaired.Store(true)
	next.MustExec(t, `update %s.failed_messages set next_attempt_at = now() where message_id = 'fails';
		update %s.outbox_scheduled set not_before = now()`)

	want := int(m.requested.Load()) + len([]string{"fails", "waits", "timer"})
	poll.Equal(t, "booked payouts", want, func() int { return next.Int(t, `select count(distinct id) from ledger`) })
	s.stop()
	assert.Equal(t, want, next.Int(t, `select count(*) from ledger`))
	assert.Zero(t, next.Int(t, `select count(*) from (
		select id < lag(id) over (partition by key order by place) as overtaken from ledger) pairs where overtaken`))
	assert.Len(t, m.paid, want)
	for id, times := range m.paid {
		assert.Equal(t, 1, times, "the payouts of %s", id)
	}
}
