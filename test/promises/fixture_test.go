//go:build unix

package promises

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

// fixture has the schema of one test, and starts its workers.
type fixture struct {
	t        *testing.T
	db       *pgtest.DB
	ledger   *ledger
	outbox   outbox.Writer
	settings settings // of the workers that start from now on
}

// newFixture returns a fixture on the shared PostgreSQL server.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureOn(t, pgtest.URL(t))
}

func newFixtureOn(t *testing.T, databaseURL string) *fixture {
	t.Helper()
	db := pgtest.On(t, databaseURL)
	return &fixture{
		t:        t,
		db:       db,
		ledger:   newLedger(t, db),
		outbox:   outbox.Writer{Schema: db.Schema},
		settings: settings{DatabaseURL: databaseURL, Schema: db.Schema, Keep: 30 * 24 * time.Hour},
	}
}

// useDatabaseProxy returns the network between the workers and PostgreSQL.
func (f *fixture) useDatabaseProxy() *faultproxy.Proxy {
	proxy, url := faultproxy.InFrontOf(f.t, f.settings.DatabaseURL)
	f.settings.DatabaseURL = url
	return proxy
}

// failure is a message that was set aside.
type failure struct {
	Body   string
	Reason consumer.Reason
	Error  string
}

func (f *fixture) setAside() []failure {
	f.t.Helper()
	return query(f.t, f.db, pgx.RowToStructByPos[failure], "select convert_from(body, 'UTF8'), reason, error from %s.failed_messages order by sequence")
}

// awaitSetAside returns the first message that is set aside.
func (f *fixture) awaitSetAside() failure {
	f.t.Helper()
	var all []failure
	poll.Until(f.t, "a message is set aside", func() bool {
		all = f.setAside()
		return len(all) > 0
	})
	return all[0]
}

// skipRetryDelays makes every scheduled retry due.
func (f *fixture) skipRetryDelays() {
	f.t.Helper()
	f.db.MustExec(f.t, "update %s.failed_messages set next_attempt_at = now() where reason = 'failed' and next_attempt_at > now()")
}

// skipSettleTime ends the 90 seconds for which an interrupted call counts as in progress.
func (f *fixture) skipSettleTime() {
	f.t.Helper()
	f.db.MustExec(f.t, "update %s.steps set busy_until = now() where busy_until > now()")
}

func (f *fixture) awaitEmptyOutbox() {
	f.t.Helper()
	poll.Equal(f.t, "no event waits to be published or retried", 0, func() int {
		return f.db.Int(f.t, "select (select count(*) from %s.outbox) + (select count(*) from %s.failed_messages)")
	})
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
