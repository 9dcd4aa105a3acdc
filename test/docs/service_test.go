//go:build unix

package docs

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// service is an app with defaults, and a handler that stores a row for each message.
type service struct {
	t           *testing.T
	db          *pgtest.DB
	app         *ackafter.App
	lockTimeout time.Duration // zero for the default
}

func newService(t *testing.T) service {
	return newServiceWithLockTimeout(t, 0)
}

func newServiceWithLockTimeout(t *testing.T, timeout time.Duration) service {
	db := pgtest.New(t)
	db.MustExec(t, "create table %s.handled (id text, sequence serial)")
	return service{t: t, db: db, lockTimeout: timeout}.replica()
}

// replica returns another app on the same tables.
func (s service) replica() service {
	app, err := ackafter.Open(s.t.Context(), ackafter.Config{
		DatabaseURL: pgtest.URLWith(s.t, "search_path="+s.db.Schema),
		Schema:      s.db.Schema,
		Keep:        30 * 24 * time.Hour,
		Inbox:       inbox.Config{LockTimeout: s.lockTimeout},
		Logger:      slog.New(slog.NewTextHandler(s.t.Output(), nil)),
	})
	require.NoError(s.t, err)
	s.t.Cleanup(app.Close)
	s.app = app
	return s
}

func (s service) Handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	return s.record(ctx, tx, m.ID)
}

// record adds an effect to the table handled.
func (s service) record(ctx context.Context, tx pgx.Tx, id string) error {
	_, err := tx.Exec(ctx, "insert into "+s.db.Schema+".handled values ($1)", id)
	return err
}

// start runs the app with c until stop is called, or the test ends.
func (s service) start(c ackafter.Consumer) (stop func()) {
	c.Name = cmp.Or(c.Name, "billing")
	s.app.Consume(c)
	return runUntilStopped(s.t, s.app.Run)
}

func runUntilStopped(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, run(ctx)) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// effects returns the rows of handled, in the order of their insertion.
func (s service) effects() (ids []string) {
	query := s.db.SQL("select coalesce(array_agg(id order by sequence), '{}') from %s.handled")
	require.NoError(s.t, s.db.QueryRow(s.t.Context(), query).Scan(&ids))
	return ids
}

// awaitEffect waits until id has taken effect.
func (s service) awaitEffect(id string) {
	s.t.Helper()
	poll.Until(s.t, id+" has taken effect", func() bool {
		return s.db.Int(s.t, "select count(*) from %s.handled where id = $1", id) > 0
	})
}

func (s service) rows(from string) int { return s.db.Int(s.t, "select count(*) from %s."+from) }

func (s service) awaitRows(n int, from string) {
	s.t.Helper()
	poll.Equal(s.t, "the rows of "+from, n, func() int { return s.rows(from) })
}

// awaitRetries makes every scheduled retry due until no message is stored.
func (s service) awaitRetries() {
	s.t.Helper()
	poll.Until(s.t, "no message is stored", func() bool {
		s.db.MustExec(s.t, `update %s.failed_messages set next_attempt_at = now() where (subscriber_id, message_id) in (
			select subscriber_id, message_id from %s.failed_messages
			where reason = 'failed' and next_attempt_at > now() + interval '30 seconds' for update skip locked)`)
		return s.rows("failed_messages") == 0
	})
}
