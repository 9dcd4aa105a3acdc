package inbox_test

import (
	"context"
	"database/sql/driver"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

// tooSlow makes pgx close the connection through a timeout, and ignores the error.
func tooSlow(ctx context.Context, tx pgx.Tx) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, _ = tx.Exec(ctx, "select pg_sleep(30)")
}

// A connection that the handler closed itself is not an outage; the runner would retry forever.
func TestLostConnectionSwallowedIsNoOutage(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.connectSpares(2)
	for name, next := range map[string]func(ctx context.Context, tx pgx.Tx) error{
		"exec":   sql("select 1"),
		"queued": func(_ context.Context, tx pgx.Tx) error { return inbox.Queue(tx, "select 1") },
	} {
		_, err := b.process(b.do(func(ctx context.Context, tx pgx.Tx) error {
			tooSlow(ctx, tx)
			return next(ctx, tx)
		}), sample("m1"))
		require.Error(t, err, name)
		require.NotErrorIs(t, err, consumer.ErrOutage, name)
		b.requireEffects(0)
	}
	b.requireIdle()
}

// In a batch, the next handler finds the connection closed but must not be blamed.
func TestLostConnectionSwallowedInABatch(t *testing.T) {
	b := newRunnerFixture(t)
	b.handle = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "m3" {
			tooSlow(ctx, tx)
		}
		return nil
	}
	b.cfg.MaxBatch, b.cfg.RetryLater = 10, []time.Duration{}
	b.broker.Publish(numbered(10)...)
	b.start()
	b.publish()
	b.requireAside(1)
	require.Equal(t, "failed", b.reason("m3"))
	b.requireChanges(9)
}

// A lock timeout is still contention after a rollback to a savepoint.
func TestContentionInASavepoint(t *testing.T) {
	b := newFixture(t, inbox.Config{LockTimeout: 10 * time.Millisecond})
	b.MustExec(t, "create table %s.account (n int)")
	b.MustExec(t, "insert into %s.account values (0)")
	competitor, err := b.Pool.Begin(b.ctx)
	require.NoError(t, err)
	defer func() { _ = competitor.Rollback(b.ctx) }()
	update := sql(b.SQL("update %s.account set n = 1"))
	require.NoError(t, update(b.ctx, competitor))
	_, err = b.process(b.do(func(ctx context.Context, tx pgx.Tx) error {
		return pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error { return update(ctx, savepoint) })
	}), sample("m1"))
	require.ErrorIs(t, err, consumer.ErrContention)
	b.requireEffects(0)
}

type panics struct{}

// Value implements driver.Valuer.
func (panics) Value() (driver.Value, error) { panic("no value") }

// A panic while encoding an argument counts against the message and leaks no connection.
func TestArgumentThatPanics(t *testing.T) {
	for name, f := range map[string]func(ctx context.Context, tx pgx.Tx) error{
		"exec": func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "select $1::text", panics{})
			return err
		},
		"row": func(ctx context.Context, tx pgx.Tx) error {
			return tx.QueryRow(ctx, "select $1::text", panics{}).Scan(nil)
		},
		"queued": func(_ context.Context, tx pgx.Tx) error { return inbox.Queue(tx, "select $1::text", panics{}) },
		"copied": func(ctx context.Context, tx pgx.Tx) error {
			if err := sql("create temp table copied (id text) on commit drop")(ctx, tx); err != nil {
				return err
			}
			_, err := tx.CopyFrom(ctx, pgx.Identifier{"copied"}, []string{"id"},
				pgx.CopyFromSlice(1, func(int) ([]any, error) { panic("no value") }))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRunnerFixture(t)
			b.handle = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				if m.ID == "m3" {
					return f(ctx, tx)
				}
				return nil
			}
			b.cfg.MaxBatch, b.cfg.Attempts, b.cfg.RetryLater = 10, 2, []time.Duration{}
			var err error
			b.cfg.Inbox, err = inbox.NewWithConfig(b.Pool, inbox.Config{Schema: b.Schema, ClaimTimeout: 25 * time.Second})
			require.NoError(t, err)
			began := time.Now()
			b.broker.Publish(numbered(10)...)
			b.start()
			b.publish()
			require.Less(t, time.Since(began), 20*time.Second, "a worker waited for a connection")
			b.requireAside(1)
			b.requireChanges(9)
			require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages where error like '%%no value%%'"))
		})
	}
}

func TestIgnoredClientErrorFailsOnlyItsMessage(t *testing.T) {
	b := newRunnerFixture(t)
	b.handle = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "m3" || m.ID == "m9" {
			_, _ = tx.Exec(ctx, "select $1::int4", int64(3e9))
		}
		return nil
	}
	b.cfg.MaxBatch, b.cfg.RetryLater = 10, []time.Duration{}
	b.broker.Publish(numbered(10)...)
	b.start()
	b.publish()
	b.requireChanges(8)
	require.Equal(t, 2, b.Int(t, "select count(*) from %s.failed_messages where error ~ 'maximum value for int4'"))
}
