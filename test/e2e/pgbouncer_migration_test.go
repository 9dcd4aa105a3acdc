//go:build versions

package e2e

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/webhook"
)

// pooledApp is an app behind a PgBouncer that shares prepared statements. Its handlers read a row with select *.
type pooledApp struct {
	*ackafter.App
	t           *testing.T
	db          *pgtest.DB // a direct connection
	readAccount string
	closes      atomic.Int32 // of connections from the app to PgBouncer
}

func newPooledApp(t *testing.T) *pooledApp {
	t.Parallel()
	a := &pooledApp{t: t, db: pgtest.New(t)}
	a.db.MustExec(t, "create table %s.accounts (id int, name text); insert into %s.accounts values (1, ''); create table %s.ledger (id text)")
	a.readAccount = a.db.SQL("select * from %s.accounts where id = $1")
	var err error
	a.App, err = ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL: startSharingPgBouncer(t), Schema: a.db.Schema, Keep: 720 * time.Hour, SkipSignalHandling: true, Logger: slog.New(slog.DiscardHandler),
		ConfigurePool: func(c *pgxpool.Config) {
			c.MaxConns = 10
			c.BeforeClose = func(conn *pgx.Conn) {
				if conn.IsClosed() { // the pool also closes working connections that it no longer needs
					a.closes.Add(1)
				}
			}
		},
	})
	require.NoError(t, err)
	t.Cleanup(a.Close)
	return a
}

// sharingPoolSize is the number of server connections of startSharingPgBouncer.
const sharingPoolSize = 4

// startSharingPgBouncer needs PgBouncer 1.21 or later, which make test-versions installs.
func startSharingPgBouncer(t *testing.T) (url string) {
	server, err := pgx.ParseConfig(pgtest.URL(t))
	require.NoError(t, err)
	bouncer, err := servers.StartPgBouncer(t.Context(), t.TempDir(), pgtest.URL(t), servers.PgBouncerConfig{
		PoolSize: sharingPoolSize,
		Settings: map[string]string{"max_prepared_statements": "200", "server_round_robin": "1", "admin_users": server.User},
	})
	servers.Require(t, err)
	closeAtEnd(t, bouncer)
	return bouncer.URL()
}

func (a *pooledApp) book(ctx context.Context, tx pgx.Tx, id string) error {
	if _, err := tx.Exec(ctx, a.readAccount, 1); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, a.db.SQL("insert into %s.ledger values ($1)"), id)
	return err
}

func (a *pooledApp) handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	return a.book(ctx, tx, m.ID)
}

// consume runs the app until the end of the test.
func (a *pooledApp) consume(source consumer.Source, handle consumer.HandlerFunc[pgx.Tx], configure func(*consumer.Config[pgx.Tx])) {
	a.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: handle, Workers: 4, Configure: configure})
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(a.t, a.Run(a.t.Context())) })
	a.t.Cleanup(running.Wait)
}

// prepareEverywhere lets each server connection know the handlers' statement, as in an app that has run for a while.
func (a *pooledApp) prepareEverywhere() {
	for range sharingPoolSize {
		tx, err := a.Pool().Begin(a.t.Context())
		require.NoError(a.t, err)
		defer tx.Rollback(a.t.Context())
		_, err = tx.Exec(a.t.Context(), a.readAccount, 1)
		require.NoError(a.t, err)
	}
}

func (a *pooledApp) awaitBooked(want int) {
	poll.Equal(a.t, "booked", want, func() int { return a.db.Int(a.t, "select count(distinct id) from %s.ledger") })
	require.Equal(a.t, want, a.db.Int(a.t, "select count(*) from %s.ledger"))
}

// noRetries sets a message aside as soon as an attempt counts.
func noRetries(c *consumer.Config[pgx.Tx]) {
	c.Attempts = 1
	c.RetryLater = []time.Duration{}
}

func publishTo(broker *memory.Broker) func(id string) {
	return func(id string) { broker.Publish(&consumer.Message{ID: id, Key: []byte(id), Time: time.Now()}) }
}

func TestAddedColumnHealsBehindPgBouncer(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*pooledApp) (send func(id string)){
		"messages": func(a *pooledApp) func(string) {
			broker := memory.New()
			a.consume(broker, a.handle, noRetries)
			return publishTo(broker)
		},
		"delayed retries": startPooledRetries,
		"commands":        startPooledCommands,
		"webhooks":        startPooledWebhooks,
		"requests":        startPooledRequests,
	} {
		t.Run(name, func(t *testing.T) {
			const each = 100
			a := newPooledApp(t)
			send := start(a)
			for _, id := range ids("before", each) {
				send(id)
			}
			a.awaitBooked(each)
			a.prepareEverywhere()
			for _, table := range []string{"accounts", "outbox", "webhook_deliveries", "failed_messages", "processed_messages", "api_idempotency"} {
				a.db.MustExec(t, "alter table %s."+table+" add column added text")
			}
			before := a.closes.Load()
			for _, id := range ids("after", each) {
				send(id)
			}
			a.awaitBooked(2 * each)
			closes := int(a.closes.Load() - before)
			t.Log("closed connections:", closes)
			require.LessOrEqual(t, closes, sharingPoolSize, "one for each server connection")
		})
	}
}

// startPooledRetries books each message in its third attempt. After a delayed retry has failed, the next one has a lease.
func startPooledRetries(a *pooledApp) (send func(id string)) {
	broker := memory.New()
	a.consume(broker, func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.Attempt < 3 {
			return errors.New("not yet")
		}
		return a.handle(ctx, tx, m)
	}, func(c *consumer.Config[pgx.Tx]) {
		c.Attempts = 1
		c.RetryLater = []time.Duration{time.Millisecond, time.Millisecond}
	})
	return publishTo(broker)
}

func startPooledCommands(a *pooledApp) (send func(id string)) {
	a.consume(a.Local("billing"), a.handle, noRetries)
	return func(id string) {
		require.NoError(a.t, pgx.BeginFunc(a.t.Context(), a.Pool(), func(tx pgx.Tx) error {
			return outbox.Writer{Schema: a.db.Schema}.Write(a.t.Context(), tx, outbox.Event{ID: id, Destination: "billing", Topic: "billing", Key: id})
		}))
	}
}

func startPooledWebhooks(a *pooledApp) (send func(id string)) {
	endpoint, err := a.Webhook(webhook.Config{Name: "github", Verifier: webhook.GitHub("secret")})
	require.NoError(a.t, err)
	a.consume(endpoint, a.handle, noRetries)
	return func(id string) {
		body := fmt.Sprintf(`{"id": %q}`, id)
		mac := hmac.New(sha256.New, []byte("secret"))
		mac.Write([]byte(body))
		request := httptest.NewRequestWithContext(a.t.Context(), http.MethodPost, "/", strings.NewReader(body))
		request.Header = http.Header{"X-Hub-Signature-256": {fmt.Sprintf("sha256=%x", mac.Sum(nil))}, "X-Github-Delivery": {id}}
		response := httptest.NewRecorder()
		endpoint.ServeHTTP(response, request)
		require.Equal(a.t, http.StatusOK, response.Code)
	}
}

// startPooledRequests has a handler that reports only a status, and a client that repeats a request.
func startPooledRequests(a *pooledApp) (send func(id string)) {
	keys, err := a.Keys(idempotency.Config{})
	require.NoError(a.t, err)
	failures := 0
	return func(id string) {
		for {
			answer, err := keys.Do(a.t.Context(), idempotency.Call{Tenant: "shop", Operation: "pay", Key: id},
				func(ctx context.Context, tx pgx.Tx) (idempotency.Answer, error) {
					if a.book(ctx, tx, id) != nil {
						return idempotency.Answer{Status: http.StatusInternalServerError}, nil
					}
					return idempotency.Answer{Status: http.StatusOK}, nil
				})
			if err == nil && answer.Status == http.StatusOK {
				return
			}
			if err != nil {
				require.ErrorIs(a.t, err, idempotency.ErrUnavailable)
			}
			failures++
			require.LessOrEqual(a.t, failures, 10+sharingPoolSize, "one for each connection of the app and of PgBouncer")
		}
	}
}

// Each message changes the result of the same SQL, so new server connections do not help.
func TestLastingStalePlanClosesFewPgBouncerConnections(t *testing.T) {
	a := newPooledApp(t)
	var attempts atomic.Int32
	broker := memory.New()
	a.consume(broker, func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
		const read = "select * from changing"
		attempt := attempts.Add(1)
		_, err := tx.Exec(ctx, "create temp table changing (id int)")
		if err == nil {
			_, err = tx.Prepare(ctx, fmt.Sprint("first", attempt), read)
		}
		if err == nil {
			_, err = tx.Exec(ctx, "alter table changing add column added text")
		}
		if err == nil {
			_, err = tx.Prepare(ctx, fmt.Sprint("again", attempt), read)
		}
		return err
	}, nil)
	began := time.Now()
	for _, id := range ids("", 500) {
		publishTo(broker)(id)
	}
	poll.Until(t, "many stale plans", func() bool { return attempts.Load() >= 300 })
	closes := int(a.closes.Load())
	t.Log("closed connections:", closes)
	require.GreaterOrEqual(t, closes, 100)
	require.LessOrEqual(t, closes, 100*int(1+time.Since(began)/time.Minute))
}

// The manual prescribes RECONNECT and a restart, because no error shows that a parameter's type is outdated.
func TestWidenedColumnNeedsReconnectOfPgBouncer(t *testing.T) {
	a := newPooledApp(t)
	insert := func(id int64) error {
		_, err := a.Pool().Exec(t.Context(), a.db.SQL("insert into %s.accounts (id) values ($1)"), id)
		return err
	}
	for range 2 * sharingPoolSize {
		require.NoError(t, insert(2))
	}
	a.db.MustExec(t, "alter table %s.accounts alter id type bigint")
	a.Pool().Reset()
	require.ErrorContains(t, insert(1<<33), "int4")

	config := a.Pool().Config().ConnConfig
	config.Database = "pgbouncer"
	console, err := pgx.ConnectConfig(t.Context(), config)
	require.NoError(t, err)
	defer console.Close(t.Context())
	_, err = console.Exec(t.Context(), "RECONNECT")
	require.NoError(t, err)
	a.Pool().Reset()
	require.NoError(t, insert(1<<33))
}
