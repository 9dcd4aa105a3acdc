package checkpointtable_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
)

// A worker can stop between storing a checkpoint and committing it. The replay then never advances that checkpoint.
func TestReplayEndsAtAnUncommittedCheckpoint(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
	marks := readPartition(t, db, checkpoint.Assignment{Partition: orders}, 10, 12)
	db.MustExec(t, "update %s.checkpoints set server = 'another server'")

	readPartition(t, db, checkpoint.Assignment{
		Partition:   orders,
		Committed:   10,
		Mark:        marks[10],
		FirstOffset: func(context.Context, time.Time) (int64, error) { return 0, nil },
		EndOffset:   func(context.Context) (int64, error) { return 12, nil },
	}, 10, 12)
	rows, err := checkpointtable.Read(t.Context(), acquire(t, db).Conn(), db.Schema)
	require.NoError(t, err)
	require.Empty(t, checkpoint.Holds(rows, 0))
}

// readPartition starts a partition as a worker does, saves each of offsets, and returns their marks.
func readPartition(t *testing.T, db *pgtest.DB, a checkpoint.Assignment, offsets ...int64) map[int64]string {
	in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
	require.NoError(t, err)
	guard := checkpoint.Guard{Store: in.Checkpoints("billing"), Subscriber: "billing", Logger: slog.New(slog.DiscardHandler)}
	if a.EndOffset == nil {
		a.EndOffset = func(context.Context) (int64, error) { return a.Committed, nil }
	}
	marks := map[int64]string{}
	err = guard.Run(t.Context(), func(ctx context.Context) error {
		keeper := checkpoint.FromContext(ctx)
		tracker, err := keeper.Start(ctx, a)
		if err != nil {
			return err
		}
		defer tracker.Close()
		for _, offset := range offsets {
			saved, err := keeper.Save(ctx, map[*checkpoint.Tracker]int64{tracker: offset})
			if err != nil {
				return err
			}
			marks[offset] = saved[tracker]
		}
		return nil
	})
	require.NoError(t, err)
	return marks
}

// A standby keeps its identity when it is promoted, and until then commands run on the primary.
func TestPollingAStandbyDoesNotDateTheFailover(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	pair, err := servers.StartReplicatedPostgreSQL(ctx, t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, pair.Close()) })
	db := pgtest.On(t, pair.Primary.URL())
	readPartition(t, db, checkpoint.Assignment{Partition: checkpoint.Partition{Group: "shop", Topic: "orders"}})
	require.NoError(t, pair.StopReplication(ctx))
	standby, err := pgxpool.New(ctx, pair.Standby.URL())
	require.NoError(t, err)
	defer standby.Close()
	conn, err := standby.Acquire(ctx)
	require.NoError(t, err)
	defer conn.Release()

	gate := checkpointtable.NewGate(db.Schema)
	open, _ := gate.RetriesMayRun(ctx, conn, slog.New(slog.DiscardHandler)) // the search for due retries only reads
	require.False(t, open)
	written := time.Now()

	require.NoError(t, pair.Standby.Promote(ctx))
	require.NoError(t, gate.CheckCompared(ctx, conn, written))
	require.True(t, gate.Replayed("commands").Covers("", written))
}
