//go:build citus

package citus

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/outbox"
)

// failLate makes the coordinator reject the commit after the data nodes have done their part. It has
// the effect of a crash at the worst moment.
func failLate(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `create temp table a (id int primary key) on commit delete rows; create temp table b (id int references a)`)
	return err
}

// transactions returns each way to commit a change together with one of the library's tables.
func (f fixture) transactions() map[string]func(context.Context, string, func(pgx.Tx) error) error {
	with := func(write func(context.Context, pgx.Tx) error) func(context.Context, string, func(pgx.Tx) error) error {
		return func(ctx context.Context, _ string, change func(pgx.Tx) error) error {
			return pgx.BeginFunc(ctx, f.Pool, func(tx pgx.Tx) error { return errors.Join(change(tx), write(ctx, tx)) })
		}
	}
	return map[string]func(context.Context, string, func(pgx.Tx) error) error{
		"once": f.once, "request": f.request,
		"message": func(ctx context.Context, id string, change func(pgx.Tx) error) error {
			_, err := f.in.Process(ctx, subscriber, []*consumer.Message{{ID: id}},
				func(_ context.Context, tx pgx.Tx, _ []*consumer.Message) error { return change(tx) })
			return err
		},
		"event": with(func(ctx context.Context, tx pgx.Tx) error {
			return outbox.Writer{Schema: f.Schema}.Write(ctx, tx, outbox.Event{Topic: "t"})
		}),
		"scheduled event": with(func(ctx context.Context, tx pgx.Tx) error {
			return outbox.Writer{Schema: f.Schema}.Write(ctx, tx, outbox.Event{Topic: "t", NotBefore: time.Now().Add(time.Hour)})
		}),
		"rescheduled event": with(func(ctx context.Context, tx pgx.Tx) error {
			_, err := outbox.Writer{Schema: f.Schema}.Reschedule(ctx, tx, "reminder", time.Now().Add(time.Hour))
			return err
		}),
		"version": with(func(ctx context.Context, tx pgx.Tx) error {
			_, err := inbox.Stale(ctx, tx, inbox.Version{Subscriber: subscriber, Entity: "e", Number: 1, Schema: f.Schema})
			return err
		}),
	}
}

func TestFailedCommitLeavesNothingOnTheNodes(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) {
		ctx := t.Context()
		requireLeft := func(want int) {
			for name, transact := range f.transactions() {
				id := rand.Text()
				err := transact(ctx, id, func(tx pgx.Tx) error { return errors.Join(f.book(ctx, tx, id), failLate(ctx, tx)) })
				require.ErrorContains(t, err, "ON COMMIT", name)
				require.Equal(t, want, f.Int(t, "select count(*) from %s.ledger where id = $1", id), name)
			}
		}
		requireLeft(0)
		require.Zero(t, f.Processed(t))
		if !f.distributed { // the control; otherwise its outcome depends on which nodes get the rows
			f.removeFix(t)
			requireLeft(1)
		}
	})
}

// A handler may write only ordinary tables of the coordinator, while its record is on a data node.
func TestFailedCommitLeavesNoDistributedRecord(t *testing.T) {
	f, ctx := newFixture(t, true), t.Context()
	fail := func() {
		for _, kind := range []string{"message", "once"} {
			require.ErrorContains(t, f.transactions()[kind](ctx, rand.Text(), func(tx pgx.Tx) error { return failLate(ctx, tx) }), "ON COMMIT")
		}
	}
	for range 10 { // also with cached plans
		fail()
	}
	require.Zero(t, f.Processed(t))
	f.removeFix(t)
	fail()
	require.NotZero(t, f.Processed(t), "the control")
}

func TestFailedCommitOfDelayedRetry(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) {
		_, stop := runtest.Start(t, f.config(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if err := f.book(ctx, tx, m.ID); err != nil || m.Attempt > 2 {
				return err
			}
			return failLate(ctx, tx)
		}), runtest.Messages(4)...)
		defer stop()
		f.await(t, 4, "%s.processed_messages")
		f.await(t, 0, "%s.failed_messages")
		f.await(t, 0, "pg_stat_activity where query = 'commit' and state = 'active'") // the nodes commit last
		require.Equal(t, balanced, f.audit(t, 4))
	})
}

// Guarantee: D7.
func TestUnsafeLayoutsAreRejected(t *testing.T) {
	f, ctx := newFixture(t, false), t.Context()
	apply := func() { require.NoError(t, migrations.Apply(ctx, f.Pool, migrations.Config{Schema: f.Schema})) }
	rejected := func(cause string) {
		t.Helper()
		d, err := outbox.New(outbox.Config{Pool: f.Pool, Schema: f.Schema, Publisher: publisher(func(*consumer.Message) error { return nil }), Logger: quiet})
		require.NoError(t, err)
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		for _, err := range []error{f.in.Check(ctx, plan), f.keys.Check(ctx), d.Run(limited)} {
			require.ErrorContains(t, err, "Citus")
			require.ErrorContains(t, err, cause)
			require.NotErrorIs(t, err, consumer.ErrOutage)
		}
	}
	f.MustExec(t, "drop table %s.two_phase; drop function %s.two_phase cascade")
	rejected("ackafter migrate")
	require.ErrorContains(t, f.once(ctx, "m", nil), "Citus")
	apply()
	require.NoError(t, f.in.Check(ctx, plan))

	f.MustExec(t, "select create_reference_table('%s.begun_attempts')")
	rejected("manages begun_attempts")
	f.MustExec(t, "select undistribute_table('%s.begun_attempts')")

	f.MustExec(t, `drop trigger two_phase on %s.processed_messages; alter table %s.failed_messages drop constraint failed_messages_processed`)
	f.MustExec(t, `select create_distributed_table('%s.processed_messages', 'message_id')`)
	rejected("manages processed_messages")
	f.MustExec(t, "select undistribute_table('%s.processed_messages')")
	f.MustExec(t, "select %s.distribute_inbox()")
	f.MustExec(t, "alter table %s.processed_messages alter processed_at set default now()")
	rejected("writes to processed_messages")
	apply()
	require.NoError(t, f.in.Check(ctx, plan))
}

func TestTableDistributedWhileAnUnprotectedWorkerRuns(t *testing.T) {
	f := newFixture(t, false)
	f.MustExec(t, "drop table %s.ledger; drop table %s.two_phase; drop function %s.two_phase cascade")
	require.Zero(t, f.Int(t, "select count(*) from pg_dist_partition"), "the test needs a cluster without other tables")
	f.MustExec(t, "create table %s.bookings (id text)")
	require.NoError(t, f.in.Check(t.Context(), plan))
	book := func(id string) error {
		_, err := f.in.Process(t.Context(), plan.Subscriber, []*consumer.Message{{ID: id}}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			_, err := tx.Exec(ctx, f.SQL("insert into %s.bookings values ($1)"), id)
			return err
		})
		return err
	}
	require.NoError(t, book("before"))

	f.MustExec(t, "select create_distributed_table('%s.bookings', 'id')")
	err := book("after")
	require.ErrorIs(t, err, consumer.ErrOutage)
	require.ErrorContains(t, err, "do not force two-phase commit")

	f.MustExec(t, "select %s.enable_citus()")
	require.NoError(t, book("after"))
	require.Equal(t, 2, f.Int(t, "select count(*) from %s.bookings"))
}

func TestSchemaNameThatNeedsQuotes(t *testing.T) {
	f := newFixture(t, false)
	schema := f.Schema + "-App"
	require.NoError(t, migrations.Apply(t.Context(), f.Pool, migrations.Config{Schema: schema}))
	defer f.MustExec(t, `drop schema "%s-App" cascade`)
	f.MustExec(t, `select "%s-App".distribute_inbox()`)
	require.NoError(t, migrations.Check(t.Context(), f.Pool, schema))
}
