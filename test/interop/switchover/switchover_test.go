package switchover

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/workers"
)

// Guarantee: C13, C14.
func TestIncidents(t *testing.T) {
	for name, incident := range map[string]func(*shop){
		"Restart":                     restart,
		"VacuumFull":                  vacuumFull,
		"AsynchronousSwitchover":      asynchronousSwitchover,
		"AsynchronousSwitchoverFranz": withFranz(asynchronousSwitchover),
		"SynchronousSwitchover":       synchronousSwitchover,
		"SwitchoverWhilePaused":       switchoverWhilePaused,
		"SwitchoverInANewGroup":       switchoverInANewGroup,
		"LossyFailover":               lossyFailover,
		"LossyFailoverFranz":          withFranz(lossyFailover),
		"KilledWorker":                killedWorker,
		"ReleasedAfterFailover":       failoverWithoutAConsumer(releaseOrders),
		"RetiredAfterFailover":        failoverWithoutAConsumer(retireOrders),
		"PointInTimeRecovery":         pointInTimeRecovery,
		"Dump":                        dump,
		"DeclaredSnapshot":            declaredSnapshot,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			incident(newShop(t))
		})
	}
}

func withFranz(incident func(*shop)) func(*shop) {
	return func(s *shop) {
		s.worker.Franz = true
		incident(s)
	}
}

// routine calls begin and end while payments keep arriving, and sends more in between. It leaves at most
// one call of each partition to an operator, because a partition has one worker.
func (s *shop) routine(begin, end func()) {
	s.startOrders()
	s.startExpiries()
	s.send("pay", 0, 4)
	s.awaitCommits()

	ctx, stopTraffic := context.WithCancel(s.t.Context())
	var traffic sync.WaitGroup
	defer traffic.Wait()
	defer stopTraffic()
	traffic.Go(func() {
		for order := 100; order < 300 && syncutil.Sleep(ctx, 50*time.Millisecond); order++ {
			s.send("pay", order, order+1)
		}
	})
	s.awaitCall("pay 104")
	begin()
	s.send("pay", 4, 24)
	end()
	stopTraffic()
	traffic.Wait()

	// The commits end a replay. A timer that is due before then also waits for the retry of an interrupted
	// call, which takes 90 seconds.
	s.awaitCommits()
	s.audit()
	s.t.Logf("of %d messages, these are left for an operator: %q", len(s.sent), s.setAside())
	require.LessOrEqual(s.t, len(s.setAside()), partitions)
}

func (s *shop) requireNoRestore() {
	require.Zero(s.t, s.db.Int(s.t, "select count(restored_at) from %s.checkpoints"))
}

func restart(s *shop) {
	s.useOneServer()
	s.routine(func() { s.must(s.primary.Stop) }, func() { s.must(s.primary.Start) })
	s.requireNoRestore()
}

// vacuumFull rewrites the table twice, because only its first file has the number of its OID.
func vacuumFull(s *shop) {
	s.useDatabase(pgtest.URL(s.t))
	rewrite := func() {
		s.db.MustExec(s.t, "vacuum full %s.checkpoints, %s.processed_messages, %s.steps")
		poll.Equal(s.t, "compared partitions", partitions, func() int {
			return s.db.Int(s.t, "select count(*) from %s.checkpoints where split_part(server, ' ', 2) = pg_relation_filepath(tableoid)")
		})
	}
	s.routine(rewrite, rewrite)
	s.requireNoRestore()
}

func asynchronousSwitchover(s *shop) {
	s.useTwoServers()
	s.routine(func() { s.must(s.primary.Stop) }, func() { s.must(s.standby.Promote) })
}

func synchronousSwitchover(s *shop) {
	s.useTwoServers()
	s.db.MustExec(s.t, "alter system set synchronous_standby_names = '*'")
	s.db.MustExec(s.t, "select pg_reload_conf()")
	poll.Equal(s.t, "synchronous standbys", 1, func() int {
		return s.db.Int(s.t, "select count(*) from pg_stat_replication where sync_state = 'sync'")
	})
	s.routine(func() { s.must(s.primary.Stop) }, func() { s.must(s.standby.Promote) })
	s.requireNoRestore()
}

// switchoverWhilePaused has a backlog that does not shrink. No worker has reached it, so timers do not wait for it.
func switchoverWhilePaused(s *shop) {
	s.useTwoServers()
	s.startOrders()
	s.send("place", 0, 2)
	s.awaitCommits()
	control, err := workers.New(s.db.Pool, workers.Config{Schema: s.db.Schema})
	require.NoError(s.t, err)
	orders := workers.Target{Subscriber: "orders"}
	require.NoError(s.t, control.Pause(s.t.Context(), orders, "maintenance"))
	_, err = control.Wait(s.t.Context(), orders)
	require.NoError(s.t, err)
	s.db.MustExec(s.t, "update %s.outbox_scheduled set not_before = now() + interval '1 day'")
	s.send("pay", 2, 6)

	s.must(s.primary.Stop)
	s.must(s.standby.Promote)
	poll.Equal(s.t, "replayed partitions", partitions, func() int {
		return s.db.Int(s.t, "select count(*) from %s.checkpoints where rewind_state = 'started' and compared_at >= restored_at")
	})
	s.db.MustExec(s.t, "update %s.outbox_scheduled set not_before = now()")
	s.startExpiries()
	s.awaitCall("expire 0")
	require.NotContains(s.t, s.callsByID(), "pay 2")

	require.NoError(s.t, control.Resume(s.t.Context(), orders, ""))
	s.audit()
	require.Empty(s.t, s.setAside())
}

// switchoverInANewGroup begins with a backlog that an earlier worker may have run. Only that backlog needs an
// operator, and not the messages that arrive after the worker has taken their partition.
func switchoverInANewGroup(s *shop) {
	s.useTwoServers()
	// workers.Control rejects a consumer that has never run.
	s.db.MustExec(s.t, "insert into %s.pauses (subscriber_id, topic, reason, actor) values ('orders', '', 'maintenance', 'on-call')")
	s.send("pay", 0, 2)
	s.startOrders()
	poll.Equal(s.t, "stored checkpoints", partitions, func() int {
		return s.db.Int(s.t, "select count(saved_at) from %s.checkpoints")
	})
	s.send("pay", 2, 6)

	s.must(s.primary.Stop)
	s.must(s.standby.Promote)
	s.db.MustExec(s.t, "delete from %s.pauses")
	s.startExpiries()
	s.audit()
	require.Equal(s.t, []string{"pay 0", "pay 1"}, s.setAside())
}

// The backup has the timers of this many orders, and of one more that is never confirmed.
const confirmed = 6

var unconfirmedExpiry = fmt.Sprint("expire ", confirmed)

func (s *shop) workBeforeBackup() {
	s.send("place", 0, confirmed+1)
	s.settle()
}

// workAfterBackup cancels the timers, makes payments, and lets the remaining timer run.
func (s *shop) workAfterBackup() (stopExpiries func()) {
	s.send("confirm", 0, confirmed)
	s.send("pay", 10, 16)
	s.settle()
	stopExpiries = s.startExpiries()
	s.awaitCall(unconfirmedExpiry)
	return stopExpiries
}

// auditRestore also requires that the lost calls wait for an operator, and that no canceled timer has run.
func (s *shop) auditRestore() {
	s.audit()
	poll.Equal(s.t, "waiting events", 0, func() int {
		return s.db.Int(s.t, "select (select count(*) from %s.outbox) + (select count(*) from %s.outbox_scheduled)")
	})
	setAside := s.setAside()
	assert.Subset(s.t, setAside, []string{unconfirmedExpiry, "pay 10", "pay 15"})
	for order := range confirmed {
		expiry := fmt.Sprint("expire ", order)
		assert.NotContains(s.t, s.callsByID(), expiry)
		assert.NotContains(s.t, setAside, expiry, "the timer has run, although its call was withheld")
	}
}

// lossyFailover loses work whose offsets were never committed. The producer sends a lost payment without
// a key again, to the other partition, where it runs before the original.
func lossyFailover(s *shop) {
	pair := s.useTwoServers()
	s.worker.CommitInterval = time.Hour
	var failedOver atomic.Bool
	overtaken := make(chan struct{})
	overtake := sync.OnceFunc(func() { close(overtaken) })
	s.worker.before = func(ctx context.Context, m *consumer.Message) error {
		if m.ID == "pay keyless" && failedOver.Load() {
			overtake()
		}
		if m.ID == "wait" && failedOver.Load() {
			select {
			case <-overtaken:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	stop := s.startOrders()
	s.workBeforeBackup()
	stop() // commits
	s.must(pair.StopReplication)
	stop = s.startOrders()
	s.sendTo(0, "wait", "")
	s.sendTo(0, "pay keyless", "")
	s.workAfterBackup()

	s.must(s.primary.Kill)
	failedOver.Store(true)
	s.sendTo(1, "pay keyless", "")
	s.send("pay", 10, 12) // copies with keys
	s.send("pay", 20, 24)
	s.must(s.standby.Promote)
	s.settle()
	stop() // commits, which ends the replay
	s.worker.CommitInterval = commitInterval
	s.startOrders()
	s.auditRestore()
	assert.Contains(s.t, s.setAside(), "pay keyless")
	for order := 20; order < 24; order++ {
		s.awaitCall(fmt.Sprint("pay ", order)) // no worker had reached it
	}
}

// killedWorker loses the work of a process that cannot say how far it has run. Its predecessor has said so.
func killedWorker(s *shop) {
	pair := s.useTwoServers()
	s.worker.CommitInterval = time.Hour
	stop := s.startOrders()
	s.workBeforeBackup()
	stop()
	s.must(pair.StopReplication)
	kill := s.startOrdersInChild()
	s.workAfterBackup()
	kill()
	s.must(s.primary.Kill)
	s.must(s.standby.Promote)
	s.worker.CommitInterval = commitInterval
	s.startOrders()
	s.auditRestore()
}

// failoverWithoutAConsumer loses the call of a timer while the only Kafka consumer is stopped. No worker
// records that failover, and the operator ends the wait of the timers.
func failoverWithoutAConsumer(endWait func(*shop)) func(*shop) {
	return func(s *shop) {
		pair := s.useTwoServers()
		stop := s.startOrders()
		s.send("place", 0, 1)
		s.awaitCommits()
		stop()
		s.must(pair.StopReplication)
		stop = s.startExpiries()
		s.awaitCall("expire 0")
		stop()

		s.must(s.primary.Kill)
		s.must(s.standby.Promote)
		s.db.Pool.Reset()
		endWait(s)
		s.startExpiries()
		poll.Equal(s.t, "settled timers", 1, func() int {
			return s.db.Int(s.t, "select count(*) from %s.processed_messages where message_id = 'expire 0'")
		})
		require.Equal(s.t, 1, s.callsByID()["expire 0"], "calls")
		require.Equal(s.t, []string{"expire 0"}, s.setAside())
	}
}

func releaseOrders(s *shop) {
	_, err := operator.ReleaseTimers.Apply(s.t.Context(), s.db.Pool, s.db.Schema, "orders", "", "on-call")
	require.NoError(s.t, err)
}

// retireOrders bypasses workers.Control, because the standby may lack the heartbeat in which the worker has stopped.
func retireOrders(s *shop) {
	require.NoError(s.t, checkpointtable.Retire(s.t.Context(), s.db.Pool, s.db.Schema, "orders"))
}

// pointInTimeRecovery recovers a base backup on a second server, while the app keeps running.
func pointInTimeRecovery(s *shop) {
	pair := s.useTwoServers()
	s.db.MustExec(s.t, "select pg_create_physical_replication_slot('archive', true)") // keeps the log
	archive := filepath.Join(s.dataDirectory(s.primary), "pg_wal")
	backup := s.dataDirectory(s.standby)
	s.must(pair.StopReplication)
	s.must(s.standby.Stop)

	s.startOrders()
	s.workBeforeBackup()
	s.awaitCommits()
	s.db.MustExec(s.t, "select pg_create_restore_point('target')")
	s.workAfterBackup()
	s.awaitCommits()

	s.must(s.primary.Stop)
	require.NoError(s.t, os.Rename(filepath.Join(backup, "standby.signal"), filepath.Join(backup, "recovery.signal")))
	settings := "recovery_target_name = 'target'\nrecovery_target_action = 'promote'\nrestore_command = 'cp \"" + archive + "/%f\" %p'\n"
	require.NoError(s.t, os.WriteFile(filepath.Join(backup, "postgresql.auto.conf"), []byte(settings), 0o600))
	s.must(s.standby.Start)
	poll.Until(s.t, "the recovery has ended", func() bool { return s.db.Ping(s.t.Context()) == nil })
	s.auditRestore()
}

// dump restores the schema within the running server. The operator does not declare that.
func dump(s *shop) {
	s.useOneServer()
	file := filepath.Join(s.t.TempDir(), "dump")
	stopOrders := s.startOrders()
	s.workBeforeBackup()
	s.awaitCommits()
	s.runTool("pg_dump", "--format=custom", "--file="+file, "--dbname="+s.primary.URL())
	stopExpiries := s.workAfterBackup()
	stopOrders()
	stopExpiries()

	s.db.MustExec(s.t, "drop schema %s cascade")
	s.runTool("pg_restore", "--dbname="+s.primary.URL(), file)
	s.db.Pool.Reset()
	s.startExpiries()
	s.startOrders()
	s.auditRestore()
}

// declaredSnapshot puts the files back. The server restarts once more after the declaration, and a copy of
// a lost payment without a key waits in a partition that was drained.
func declaredSnapshot(s *shop) {
	s.useOneServer()
	data := s.dataDirectory(s.primary)
	stopOrders := s.startOrders()
	s.workBeforeBackup()
	s.awaitCommits()
	s.must(s.primary.Stop)
	require.NoError(s.t, exec.CommandContext(s.t.Context(), "cp", "-pR", data, data+".snapshot").Run())
	s.must(s.primary.Start)
	s.sendTo(0, "pay keyless", "")
	stopExpiries := s.workAfterBackup()
	stopOrders()
	stopExpiries()

	s.must(s.primary.Stop)
	require.NoError(s.t, os.RemoveAll(data))
	require.NoError(s.t, os.Rename(data+".snapshot", data))
	s.must(s.primary.Start)
	require.NoError(s.t, operator.DeclareRestore(s.t.Context(), s.db.Pool, s.db.Schema, "on-call"))
	_, err := operator.EndRecovery(s.t.Context(), s.db.Pool, s.db.Schema, "", "")
	require.NoError(s.t, err)
	s.must(s.primary.Stop)
	s.must(s.primary.Start)
	s.sendTo(1, "pay keyless", "")
	s.sendTo(1, "pay new", "")
	s.startExpiries()
	s.startOrders()
	s.auditRestore()
	assert.Contains(s.t, s.setAside(), "pay new", "it might be a copy too")
}

func (s *shop) dataDirectory(server *servers.PostgreSQL) (path string) {
	pool := pgtest.Pool(s.t, server.URL())
	defer pool.Close()
	require.NoError(s.t, pool.QueryRow(s.t.Context(), "show data_directory").Scan(&path))
	return path
}

func (s *shop) runTool(name string, args ...string) {
	path, err := servers.Binary(name)
	servers.Require(s.t, err)
	output, err := exec.CommandContext(s.t.Context(), path, args...).CombinedOutput()
	require.NoError(s.t, err, "%s: %s", name, output)
}
