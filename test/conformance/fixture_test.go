package conformance

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

const (
	poolSize     = 4 // pgx's default on up to four processors
	waitFor      = 30 * time.Second
	tick         = 20 * time.Millisecond
	shortTimeout = 500 * time.Millisecond
)

// fixture is a migrated schema, and a pool with an unprivileged role for the packages under test.
// The role has the name of the schema, so %s stands for both in SQL.
type fixture struct {
	t      *testing.T
	admin  *pgtest.DB
	schema string
	pool   *pgxpool.Pool
	log    logBuffer
	logger *slog.Logger

	// Scenarios set these before they open a subject. Zero timeouts select the package's default.
	databaseTimeout time.Duration
	callbackTimeout time.Duration // also limits each phase of a shutdown
	callback        func(ctx context.Context, id string) error
	asyncCommit     bool

	failovers atomic.Int32
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	db := pgtest.New(t)
	f := &fixture{t: t, admin: db, schema: db.Schema, callback: func(context.Context, string) error { return nil }}
	f.logger = slog.New(slog.NewTextHandler(&f.log, nil))
	db.MustExec(t, `create role %s; grant usage on schema %s to %s;
		grant all on all tables in schema %s to %s; grant all on all sequences in schema %s to %s`)

	cfg := db.Config()
	cfg.MaxConns = poolSize
	cfg.ConnConfig.RuntimeParams["role"] = f.schema
	cfg.AfterConnect = func(ctx context.Context, conn *pgx.Conn) (err error) {
		conn.PgConn().CustomData()["failovers"] = f.failovers.Load()
		if f.asyncCommit {
			_, err = conn.Exec(ctx, "set synchronous_commit = off")
		}
		return err
	}
	cfg.PrepareConn = func(ctx context.Context, conn *pgx.Conn) (_ bool, err error) {
		if conn.PgConn().CustomData()["failovers"] != f.failovers.Load() {
			_, err = conn.Exec(ctx, "set default_transaction_read_only = on")
		}
		return err == nil, err
	}
	var unportable logBuffer
	cfg.BeforeClose = func(conn *pgx.Conn) {
		ctx, cancel := context.WithTimeout(context.Background(), shortTimeout)
		defer cancel()
		statements, _ := pgtest.StatementsWithOwnTypes(ctx, conn) // a scenario may have broken the connection
		_, _ = unportable.Write([]byte(strings.Join(statements, "\n")))
	}
	var err error
	f.pool, err = pgxpool.NewWithConfig(context.Background(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		f.pool.Close()
		assert.Empty(t, unportable.String(), pgtest.OwnTypesRemedy)
		_, err := db.Exec(context.Background(), db.SQL("drop owned by %s cascade; drop role %s"))
		assert.NoError(t, err)
		if t.Failed() {
			t.Logf("log:\n%.3000s", f.log.String())
		}
	})
	return f
}

// failOver makes every existing connection read-only, including those of pools that copy the
// configuration. New connections can write. Like a standby, the trigger also rejects writes to
// table after BEGIN READ WRITE.
func (f *fixture) failOver(table string) {
	f.exec(`create function %s.standby() returns trigger language plpgsql as $$ begin raise read_only_sql_transaction; end $$;
		create trigger standby before insert or update or delete on %s.` + table + `
		when (current_setting('default_transaction_read_only')::bool) execute function %s.standby()`)
	defer f.holdPool()()
	f.failovers.Add(1)
}

// recordCommits stores in the table commits which synchronous_commit was in effect when the role
// committed a write to table.
func (f *fixture) recordCommits(table string) {
	f.exec(`create table %s.commits (setting text); grant insert on %s.commits to %s;
		create function %s.record_commit() returns trigger language plpgsql as $$ begin
			insert into %s.commits values (current_setting('synchronous_commit')); return null; end $$;
		create constraint trigger record_commit after insert or update or delete on %s.` + table + `
		initially deferred for each row when (current_user = '%s') execute function %s.record_commit()`)
}

// holdPool acquires every connection of the pool.
func (f *fixture) holdPool() (release func()) {
	var held []*pgxpool.Conn
	release = func() {
		for _, conn := range held {
			conn.Release()
		}
	}
	f.t.Cleanup(release)
	for range poolSize {
		conn, err := f.pool.Acquire(f.context(waitFor))
		require.NoError(f.t, err)
		held = append(held, conn)
	}
	return release
}

func (f *fixture) context(timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), cmp.Or(timeout, waitFor))
	f.t.Cleanup(cancel)
	return ctx
}

func (f *fixture) exec(sql string, args ...any) {
	f.t.Helper()
	f.admin.MustExec(f.t, sql, args...)
}

// holds returns a function that evaluates an SQL condition with an ID as $1.
func (f *fixture) holds(condition string) func(id string) bool {
	return func(id string) (ok bool) {
		err := f.admin.QueryRow(f.t.Context(), f.admin.SQL("select "+condition), id).Scan(&ok)
		return err == nil && ok
	}
}

// start runs the instance's service, if it has one. stop returns the result of Run.
func (f *fixture) start(in instance) (stop func() error) {
	if in.service == nil {
		return func() error { return nil }
	}
	ctx, cancel := context.WithCancel(f.t.Context())
	result := make(chan error, 1)
	go func() { result <- in.service.Run(ctx) }()
	stop = sync.OnceValue(func() error {
		cancel()
		select {
		case err := <-result:
			return err
		case <-time.After(waitFor):
			f.t.Error("Run did not return")
			return nil
		}
	})
	f.t.Cleanup(func() { _ = stop() })
	return stop
}

// submit submits id. The timeout does not cover the preparation.
func (f *fixture) submit(timeout time.Duration, in instance, id string) error {
	if in.prepare != nil {
		in.prepare(id)
	}
	return in.submit(f.context(timeout), id)
}

// requireSuccess submits id once, and waits for its effect.
func (f *fixture) requireSuccess(in instance, id string) {
	f.t.Helper()
	require.NoError(f.t, f.submit(waitFor, in, id))
	f.awaitEffect(in, id)
}

// requireEventualSuccess submits id until it is accepted, as a client does after a timeout.
func (f *fixture) requireEventualSuccess(in instance, id string) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(c *assert.CollectT) {
		assert.NoError(c, f.submit(waitFor, in, id))
	}, waitFor, tick)
	f.awaitEffect(in, id)
}

func (f *fixture) awaitEffect(in instance, id string) {
	f.t.Helper()
	require.Eventually(f.t, func() bool { return in.done(id) }, waitFor, tick, "%q had no effect", id)
}

// requireFailure submits id, and requires that the error, the log or the health report matches
// pattern. A synchronous call must also return an error.
func (f *fixture) requireFailure(timeout time.Duration, in instance, id, pattern string) error {
	f.t.Helper()
	err := f.submit(timeout, in, id)
	if in.service == nil {
		require.Error(f.t, err)
		require.Regexp(f.t, pattern, err.Error()+f.log.String())
		return err
	}
	require.EventuallyWithT(f.t, func(c *assert.CollectT) {
		health := in.service.Health()
		assert.False(c, health.OK())
		assert.Regexp(c, pattern, health.Reason)
	}, waitFor, tick)
	return nil
}

// requireNoneSetAside requires that no message or event was blamed for a fault of the database.
func (f *fixture) requireNoneSetAside() {
	f.t.Helper()
	require.Zero(f.t, f.admin.Int(f.t, "select count(*) from %s.failed_messages where error <> 'seeded'"))
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
