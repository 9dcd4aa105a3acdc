package checkpointtable_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

// A copy that starts after the last write and replays the log is what point-in-time recovery produces.
func TestMovedTellsRecoveryOfACopyFromCrashRecovery(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	pair, err := servers.StartReplicatedPostgreSQL(ctx, t.TempDir())
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, pair.Close()) })
	db := pgtest.On(t, pair.Primary.URL())
	orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
	open := func(server *servers.PostgreSQL) (checkpointtable.Store, bool) {
		pool, err := pgxpool.New(ctx, server.URL())
		require.NoError(t, err)
		t.Cleanup(pool.Close)
		store := checkpointtable.Store{Table: checkpointtable.New(pool, db.Schema), Subscriber: "billing"}
		moved, err := store.Open(ctx, orders)
		require.NoError(t, err)
		return store, moved
	}
	serverOf := func(store checkpointtable.Store) string {
		server, _, err := store.Load(ctx, nil)
		require.NoError(t, err)
		return server
	}

	store, moved := open(pair.Primary)
	require.False(t, moved, "a new partition")
	require.NoError(t, store.SetCompared(ctx, serverOf(store), orders))
	require.NoError(t, pair.StopReplication(ctx))
	written := time.Now().Add(-time.Minute)

	require.NoError(t, pair.Primary.Kill(ctx))
	require.NoError(t, pair.Primary.Start(ctx))
	db.Pool.Reset()
	store, moved = open(pair.Primary)
	require.False(t, moved, "after a crash")
	err = checkpointtable.NewGate(db.Schema).CheckCompared(ctx, acquire(t, db), written)
	require.ErrorIs(t, err, checkpointtable.ErrNotCompared, "a disk snapshot looks the same")
	later := time.Now().Add(time.Minute)
	err = checkpointtable.NewGate(db.Schema).CheckCompared(ctx, acquire(t, db), later, written, later)
	require.ErrorIs(t, err, checkpointtable.ErrNotCompared, "one older message holds its batch")
	require.NoError(t, store.SetCompared(ctx, serverOf(store), orders))
	gate := checkpointtable.NewGate(db.Schema)
	require.NoError(t, gate.CheckCompared(ctx, acquire(t, db), written))
	require.Zero(t, gate.RestoredAt())

	require.NoError(t, pair.Standby.Kill(ctx))
	require.NoError(t, pair.Standby.Start(ctx))
	require.NoError(t, pair.Standby.Promote(ctx))
	_, moved = open(pair.Standby)
	require.True(t, moved, "after the recovery of a copy")
	recovered, err := pgx.Connect(ctx, pair.Standby.URL())
	require.NoError(t, err)
	defer recovered.Close(ctx)
	rows, err := checkpointtable.Read(ctx, recovered, db.Schema)
	require.NoError(t, err)
	require.Equal(t, []checkpoint.Hold{{Subscriber: "billing", Reason: checkpoint.AwaitsComparisonOfCopy}}, checkpoint.Holds(rows, time.Hour), "timers wait without a bound")
}

func TestMovedTellsAReloadedTableFromARewrittenOne(t *testing.T) {
	t.Parallel()
	for sql, want := range map[string]bool{
		"vacuum full %s.checkpoints":                    false,
		"cluster %s.checkpoints using checkpoints_pkey": false,
		"create table %s.dump as table %s.checkpoints; truncate %s.checkpoints; insert into %s.checkpoints table %s.dump": true,
		`alter table %s.checkpoints rename to dump; create table %s.checkpoints (like %s.dump including all);
insert into %s.checkpoints table %s.dump; commit; grant select on %s.checkpoints to public`: true,
	} {
		ctx := t.Context()
		db := pgtest.New(t)
		orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
		store := checkpointtable.Store{Table: checkpointtable.New(db.Pool, db.Schema), Subscriber: "billing"}
		_, err := store.Open(ctx, orders)
		require.NoError(t, err)
		server, _, err := store.Load(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, store.SetCompared(ctx, server, orders))

		db.MustExec(t, sql)
		moved, err := store.Open(ctx, orders)
		require.NoError(t, err)
		require.Equal(t, want, moved, sql)
	}
}

// VACUUM FULL takes its transaction ID before it waits for the table. A statement that already has the table
// would otherwise get a later ID, as the rows of a reloaded table do.
func TestVacuumFullThatWaitsForAWriteIsNoReload(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
	store := checkpointtable.Store{Table: checkpointtable.New(db.Pool, db.Schema), Subscriber: "billing"}
	_, err := store.Open(ctx, orders)
	require.NoError(t, err)
	server, _, err := store.Load(ctx, nil)
	require.NoError(t, err)
	db.MustExec(t, `create function %s.wait() returns trigger language plpgsql as $$
begin perform pg_advisory_xact_lock(tg_relid::int8); return null; end $$;
create trigger wait before update on %s.checkpoints for each statement execute function %s.wait()`)
	awaitWaiting := func(what string, n int) {
		poll.Equal(t, what, n, func() int {
			return db.Int(t, `select count(*) from pg_locks
where not granted and '%s.checkpoints'::regclass::oid in (relation, objid)`)
		})
	}
	holder, err := db.Begin(ctx)
	require.NoError(t, err)
	defer holder.Rollback(ctx)
	_, err = holder.Exec(ctx, db.SQL("select pg_advisory_xact_lock('%s.checkpoints'::regclass::int8)"))
	require.NoError(t, err)

	var running errgroup.Group
	running.Go(func() error { return store.SetCompared(ctx, server, orders) })
	awaitWaiting("the waiting write", 1)
	running.Go(func() error {
		_, err := db.Exec(ctx, db.SQL("vacuum full %s.checkpoints"))
		return err
	})
	awaitWaiting("the waiting write and vacuum", 2)
	require.NoError(t, holder.Rollback(ctx))
	require.NoError(t, running.Wait())

	require.Equal(t, 1, db.Int(t, "select count(*) from %s.checkpoints where server = $1", server))
	moved, err := store.Open(ctx, orders)
	require.NoError(t, err)
	require.False(t, moved)
}

// A standby that has been running for long has also seen the time of an earlier restore.
func TestSwitchoverIsARestoreOnlyIfDeclaredAfterTheLastWrite(t *testing.T) {
	t.Parallel()
	for restoredAt, want := range map[string]bool{"pg_postmaster_start_time() + interval '1 ms'": false, "now()": true} {
		ctx := t.Context()
		db := pgtest.New(t)
		orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
		store := checkpointtable.Store{Table: checkpointtable.New(db.Pool, db.Schema), Subscriber: "billing"}
		_, err := store.Open(ctx, orders)
		require.NoError(t, err)
		server, _, err := store.Load(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, store.SetCompared(ctx, server, orders))

		// The row is as a synchronous standby has it, with the start time of another server.
		db.MustExec(t, "update %s.checkpoints set server = '1' || server, synchronous = true, restored_at = "+restoredAt)
		moved, err := store.Open(ctx, orders)
		require.NoError(t, err)
		require.Equal(t, want, moved, restoredAt)
	}
}

// The old database may stay in use between the declaration and the start of the workers.
func TestFirstComparisonDatesADeclaredRestore(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
	store := checkpointtable.Store{Table: checkpointtable.New(db.Pool, db.Schema), Subscriber: "billing"}
	_, err := store.Open(ctx, orders)
	require.NoError(t, err)
	db.MustExec(t, "update %s.checkpoints set server = $1, restored_at = now() - interval '1 hour'", checkpointtable.DeclaredServer)

	require.NoError(t, store.SetRestored(ctx, orders))
	require.Equal(t, 1, db.Int(t, "select count(*) from %s.checkpoints where restored_at > now() - interval '30 minutes'"))
}

// A failover can be faster than the Gate's next query.
func TestGateReadsAgainOnAnotherServer(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
	store := checkpointtable.Store{Table: checkpointtable.New(db.Pool, db.Schema), Subscriber: "billing"}
	_, err := store.Open(ctx, orders)
	require.NoError(t, err)
	gate := checkpointtable.NewGate(db.Schema)
	require.NoError(t, gate.CheckCompared(ctx, acquire(t, db), time.Now()))
	require.Zero(t, gate.RestoredAt())

	require.NoError(t, store.SetRestored(ctx, orders))
	db.MustExec(t, "vacuum full %s.checkpoints") // a new file counts as another server
	require.NoError(t, gate.CheckCompared(ctx, acquire(t, db), time.Now()))
	require.NotZero(t, gate.RestoredAt())
}

// No worker records the restore while the only Kafka consumer is stopped.
func TestWorkStoredOnACopyIsNewWithoutAComparison(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, server, compared_at)
values ('reports', 'nightly', 'orders', '', 0, 'another server', now())`)
	conn := acquire(t, db)
	gate := checkpointtable.NewGate(db.Schema)
	inBackup := time.Now()
	require.NoError(t, gate.CheckCompared(ctx, conn, inBackup))
	written := time.Now()

	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition) values ('probe', '', 'orders', '', 0)`)
	poll.Until(t, "the gate has read the checkpoints again", func() bool {
		require.NoError(t, gate.CheckCompared(ctx, conn, written))
		return len(gate.Replayed("probe").Ends) > 0
	})
	require.True(t, gate.Replayed("commands").Covers("", inBackup))
	require.False(t, gate.Replayed("commands").Covers("", written))
}

// acquire returns a connection that stays out of the pool until the test ends.
func acquire(t *testing.T, db *pgtest.DB) *pgxpool.Conn {
	conn, err := db.Pool.Acquire(t.Context())
	require.NoError(t, err)
	t.Cleanup(conn.Release)
	return conn
}
