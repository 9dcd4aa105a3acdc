package status

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/internal/workers/workertable"
)

func mustRead(t *testing.T, pool *pgxpool.Pool, schema string) *Status {
	t.Helper()
	s, err := Read(t.Context(), pool, schema)
	require.NoError(t, err)
	return s
}

type unusableSource struct {
	*memory.Broker
	err error
}

func (s unusableSource) Check(context.Context, consumer.Plan) error { return s.err }

func TestStartThatFailsOrWaitsIsReported(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	run := func(ctx context.Context, cause error) error {
		in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
		if err != nil {
			return err
		}
		runner, err := consumer.New(consumer.Config[pgx.Tx]{
			Subscriber: "billing", Source: unusableSource{memory.New(), cause}, Inbox: in, WaitAtStart: true, Logger: slog.New(slog.DiscardHandler),
			Handler: consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return nil }),
		})
		if err != nil {
			return err
		}
		return runner.Run(ctx)
	}
	require.ErrorContains(t, run(t.Context(), errors.New("no topic paymnets")), "cannot start")
	f := mustRead(t, db.Pool, db.Schema).Findings[0]
	require.Equal(t, Critical, f.Level)
	require.Contains(t, f.Text, "no topic paymnets")

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- run(ctx, consumer.ErrOutage) }()
	require.Eventually(t, func() bool {
		return db.Int(t, "select count(*) from %s.workers where state = 'starting' and report ? 'reason'") == 1
	}, time.Minute, 50*time.Millisecond)
	s := mustRead(t, db.Pool, db.Schema)
	s.Findings = nil
	s.Subscribers[0].Workers[0].StateSeconds += grace.Seconds()
	s.judge()
	require.Equal(t, WorkerBlocked, s.Findings[0].Code)
	cancel()
	require.NoError(t, <-done)
}

// The server is private, because other tests also hold snapshots.
func TestOldSnapshot(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{})
	db := pgtest.On(t, server.URL())
	db.MustExec(t, `alter table %s.workers set (autovacuum_enabled = false);
create role viewer; grant usage on schema %s to viewer; grant select on all tables in schema %s to viewer`)
	cfg := db.Config()
	cfg.MaxConns = 1
	cfg.ConnConfig.RuntimeParams["role"] = "viewer"
	viewer, err := pgxpool.NewWithConfig(ctx, cfg)
	require.NoError(t, err)
	defer viewer.Close()
	store := workertable.New(db.Pool, db.Schema)
	beat := func(expire bool) heartbeat.Reply {
		reply, err := store.Exchange(ctx, heartbeat.Beat{Identity: heartbeat.Identity{Subscriber: "billing"}, Expire: expire})
		require.NoError(t, err)
		return reply
	}
	const activity = "insert into %s.worker_activity values (now() - $1::text::interval, 'billing', 0, 0, 0, 0)"
	db.MustExec(t, activity, "5 hours")

	snapshot, err := db.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	require.NoError(t, err)
	defer func() { _ = snapshot.Rollback(ctx) }() // after a failure
	var pid string
	require.NoError(t, snapshot.QueryRow(ctx, "select pg_backend_pid()::text").Scan(&pid))
	require.False(t, beat(true).VacuumHeld, "the snapshot is young")
	require.Empty(t, mustRead(t, viewer, db.Schema).Findings)

	db.MustExec(t, activity, "3 hours") // as if the snapshot were that old
	require.True(t, beat(true).VacuumHeld)
	f := mustRead(t, viewer, db.Schema).Findings[0]
	require.Equal(t, VacuumHeld, f.Code)
	require.Equal(t, Warning, f.Level)
	require.Contains(t, f.Text, "process "+pid+" has held it back for at least 2h")

	for range 1500 {
		beat(false)
	}
	require.NoError(t, snapshot.Rollback(ctx))
	require.False(t, beat(true).VacuumHeld)
	require.Empty(t, mustRead(t, viewer, db.Schema).Findings)

	db.MustExec(t, "vacuum analyze %s.workers")
	require.Greater(t, db.Int(t, "select pg_relation_size('%s.workers') / 8192"), 20)
	var pages int
	_, err = read(ctx, viewer, db.Schema, func(r *reader, ctx context.Context) {
		fetched := db.SQL("select pg_stat_get_xact_blocks_fetched('%s.workers'::regclass)")
		var before int
		r.each(ctx, fetched, nil, []any{&before}, nil)
		r.workers(ctx)
		r.each(ctx, fetched, nil, []any{&pages}, func() { pages -= before })
	})
	require.NoError(t, err)
	require.Positive(t, pages)
	require.LessOrEqual(t, pages, 2, "the empty pages are skipped")
}

func TestLastSuccessOutlivesItsWorker(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, workerRow("billing", "-4 h", `"state": "stopped", "succeeded_seconds": 60`))
	db.MustExec(t, workerRow("billing", "-3 h", `"state": "stopped", "succeeded_seconds": 60`))
	db.MustExec(t, workerRow("billing", "-2 h", `"state": "stopped"`))
	beat := heartbeat.Beat{Identity: heartbeat.Identity{Subscriber: "billing", ID: "new"}, Expire: true}
	_, err := workertable.New(db.Pool, db.Schema).Exchange(t.Context(), beat)
	require.NoError(t, err)

	s := mustRead(t, db.Pool, db.Schema)
	billing := s.Find("billing")
	require.Len(t, billing.Workers, 2, "the new worker, and the one with the last success")
	require.WithinDuration(t, s.At.Add(-181*time.Minute), billing.LastSuccess, 30*time.Second)
	require.Equal(t, "3h ago", billing.Figures().LastSuccess)
}
