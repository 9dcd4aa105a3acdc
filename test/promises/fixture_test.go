//go:build unix

package promises

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/outbox"
)

// fixture has the schema of one test, and starts its workers.
type fixture struct {
	t        *testing.T
	db       *pgtest.DB
	ledger   *ledger
	outbox   outbox.Writer
	settings settings  // of the workers that start from now on
	began    time.Time // by the database's clock, in whole seconds as in AMQP

	// These are nil in a test without a broker.
	broker  broker
	network *faultproxy.Proxy // between the workers and the broker
}

// newFixture returns a fixture on the shared PostgreSQL server.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	// With its own URL, pgtest does not try to reuse the schema, which the triggers would prevent.
	return newFixtureOn(t, pgtest.URLWith(t, "application_name=promises"))
}

func newFixtureOn(t *testing.T, databaseURL string) *fixture {
	t.Helper()
	db := pgtest.On(t, databaseURL)
	createRole(t, db)
	f := &fixture{
		t:        t,
		db:       db,
		ledger:   newLedger(t, db),
		outbox:   outbox.Writer{Schema: db.Schema},
		settings: settings{DatabaseURL: databaseURL, Schema: db.Schema, Keep: 30 * day, Consumer: "billing", CommitInterval: 100 * time.Millisecond},
		began:    query(t, db, pgx.RowTo[time.Time], "select date_trunc('second', now())")[0],
	}
	f.createTriggers()
	return f
}

// createRole creates the role of the workers, which is named like the schema. On the library's tables, it has exactly what
// `ackafter grants ROLE --uses app,idempotency,steps,webhooks` prints.
func createRole(t *testing.T, db *pgtest.DB) {
	db.MustExec(t, "create role %s; revoke all on all tables in schema %s from public")
	t.Cleanup(func() { _, _ = db.Exec(context.Background(), db.SQL("drop owned by %s; drop role %s")) }) // the server may be gone
	for _, c := range pgrole.Components() {
		if !slices.Contains([]string{"stale", "timeline", "viewer", "operator"}, c.Name) {
			db.Grant(t, "%s", pgrole.Union(c.Required...))
		}
	}
	// These apply to the tables that the test creates afterwards.
	db.MustExec(t, `alter default privileges in schema %s grant all on tables to %s;
		alter default privileges in schema %s grant all on sequences to %s`)
}

const day = 24 * time.Hour

// useDatabaseProxy returns the network between the workers and PostgreSQL.
func (f *fixture) useDatabaseProxy() *faultproxy.Proxy {
	proxy, url := faultproxy.InFrontOf(f.t, f.settings.DatabaseURL)
	f.settings.DatabaseURL = url
	return proxy
}

// failure is a message or an event that was set aside.
type failure struct {
	Body      string
	Reason    consumer.Reason
	Error     string
	Permanent bool // it waits for an operator
}

func (f *fixture) setAside() []failure {
	f.t.Helper()
	return query(f.t, f.db, pgx.RowToStructByPos[failure],
		"select convert_from(body, 'UTF8'), reason, error, next_attempt_at is null from %s.failed_messages order by sequence")
}

// awaitSetAside waits until a message or an event with that body is set aside.
func (f *fixture) awaitSetAside(body string) failure {
	f.t.Helper()
	var all []failure
	var i int
	poll.Until(f.t, body+" is set aside", func() bool {
		all = f.setAside()
		i = slices.IndexFunc(all, func(stored failure) bool { return stored.Body == body })
		return i >= 0
	})
	return all[i]
}

// retryUntil makes scheduled retries due until done returns true.
func (f *fixture) retryUntil(what string, done func() bool) {
	f.t.Helper()
	poll.Until(f.t, what, func() bool {
		if done() {
			return true
		}
		f.db.MustExec(f.t, `update %s.failed_messages set next_attempt_at = now() where ctid in (
			select ctid from %s.failed_messages where reason <> 'behind' and next_attempt_at > now()
				and released_until is distinct from next_attempt_at for update skip locked)`)
		return false
	})
}

// finishRetries makes scheduled retries due until all have succeeded.
func (f *fixture) finishRetries() {
	f.t.Helper()
	f.retryUntil("nothing is set aside", func() bool { return len(f.setAside()) == 0 })
}

// exhaustRetries lets time pass until a failing message is set aside permanently.
func (f *fixture) exhaustRetries(body string) {
	f.t.Helper()
	f.retryUntil("the last retry", func() bool {
		f.db.MustExec(f.t, "update %s.failed_messages set failed_at = failed_at - interval '1 hour' where message_id = $1", body)
		return f.awaitSetAside(body).Permanent
	})
}

// retryAsOperator does what `ackafter failures retry` does.
func (f *fixture) retryAsOperator(id string) {
	f.t.Helper()
	store, err := failures.New(f.db.Pool, failures.Config{Schema: f.db.Schema})
	require.NoError(f.t, err)
	require.NoError(f.t, store.Retry(f.t.Context(), f.settings.Consumer, id))
}

// age moves the times in some columns of a table into the past, as if d had passed.
func (f *fixture) age(d time.Duration, table string, columns ...string) {
	f.t.Helper()
	var assignments []string
	for _, column := range columns {
		assignments = append(assignments, column+" = "+column+" - $1::interval")
	}
	f.db.MustExec(f.t, "update %s."+table+" set "+strings.Join(assignments, ", "), d)
}

func (f *fixture) count(table string) int {
	f.t.Helper()
	return f.db.Int(f.t, "select count(*) from %s."+table)
}

func (f *fixture) awaitEmpty(table string) {
	f.t.Helper()
	poll.Equal(f.t, "the table "+table+" is empty", 0, func() int { return f.count(table) })
}

// query returns the rows of sql, in which %s stands for the schema.
func query[T any](t *testing.T, db *pgtest.DB, scan pgx.RowToFunc[T], sql string) []T {
	t.Helper()
	rows, _ := db.Query(t.Context(), db.SQL(sql)) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, scan)
	require.NoError(t, err)
	return all
}

// begin returns a transaction that does not outlive the test.
func begin(t *testing.T, db *pgtest.DB) pgx.Tx {
	t.Helper()
	tx, err := db.Begin(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = tx.Rollback(context.Background()) })
	return tx
}

// receive returns the next value of c. what describes it, for a timeout.
func receive[T any](t *testing.T, what string, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(poll.Timeout):
		t.Fatalf("timed out after %v waiting for: %s", poll.Timeout, what)
	}
	return value
}
