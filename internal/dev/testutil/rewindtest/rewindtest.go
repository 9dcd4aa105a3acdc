// Package rewindtest tests rewinds with a Kafka source, on real servers.
package rewindtest

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/workers"
)

// NewSource returns a source that reads topic as a member of its group.
type NewSource func(t *testing.T, topic *kafkatest.Topic) consumer.Source

// Run runs every scenario that needs only the shared servers.
func Run(t *testing.T, newSource NewSource) {
	for name, scenario := range map[string]func(*fixture){
		"RestoreWhileRunning":      restoreWhileRunning,
		"BeforeFirstCheckpoint":    beforeFirstCheckpoint,
		"TablesAreMissing":         tablesAreMissing,
		"GapIsReadOnRequest":       gapIsReadOnRequest,
		"GapIsSkippedEarly":        gapIsSkippedEarly,
		"GapIsRestoredAgain":       gapIsRestoredAgain,
		"GapAfterASnapshot":        gapAfterASnapshot,
		"MirrorWithOffsets":        mirrorWithOffsets,
		"GapIsConfirmedAtOnce":     gapIsConfirmedAtOnce,
		"ResetAfterConfirmation":   resetAfterConfirmation,
		"MirrorWithMetadata":       mirrorWithMetadata,
		"MirrorWithoutOffsets":     mirrorWithoutOffsets,
		"RebalanceDuringRewind":    rebalanceDuringRewind,
		"FailedMessageIsLost":      failedMessageIsLost,
		"RecreatedTopic":           recreatedTopic,
		"OperatorReset":            operatorReset,
		"RollbackAndBack":          rollbackAndBack,
		"OldWorkWaits":             oldWorkWaits,
		"CheckpointIsDeleted":      checkpointIsDeleted,
		"CheckpointIsRejected":     checkpointIsRejected,
		"StopWithinAHandler":       stopWithinAHandler,
		"DownstreamConsumer":       downstreamConsumer,
		"RenamedSubscriber":        renamedSubscriber,
		"DeclaredWhileRunning":     declaredWhileRunning,
		"KeyFromTheBody":           keyFromTheBody,
		"MarkersWithRecordKeys":    markersWithRecordKeys,
		"MarkersWithConfigKey":     markersWithConfigKey,
		"MarkersOutlastARebalance": markersOutlastARebalance,
		"StatementsFollowCommit":   statementsFollowCommits,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(newFixture(t, newSource, pgtest.URL(t)))
		})
	}
}

func restoreWhileRunning(f *fixture) {
	w := f.start()
	f.send(5)
	f.awaitCommit()
	restore := f.backup()
	f.send(5)
	f.awaitCommit()
	restore()
	f.awaitLedger(numbers(0, 10))
	require.Equal(f.t, 1, w.Health().Rewinds)
	require.Equal(f.t, 1, f.db.Int(f.t, "select count(*) from %s.operator_actions where action = 'rewind' and note like 'offsets 5 to 9 of %'"))
}

// stopWithinAHandler requires that a commit says "drained" only if no later message can have run. After a restore,
// such a message would count as new, and repeat its calls.
func stopWithinAHandler(f *fixture) {
	metadata := func() string {
		_, text := f.CommittedAs(0)
		return text
	}
	var hanging atomic.Bool
	w := f.start(func(c *consumer.Config[pgx.Tx]) {
		c.DrainTimeout = time.Millisecond
		c.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, _ pgx.Tx, m *consumer.Message) error {
			if m.ID == "0" {
				return nil
			}
			hanging.Store(true)
			<-ctx.Done()
			return ctx.Err()
		})
	})
	f.send(1)
	f.awaitCommit()
	require.NotContains(f.t, metadata(), "drained", "the worker still reads")
	f.send(1)
	poll.Until(f.t, "the second handler runs", hanging.Load)
	require.NoError(f.t, w.stop())
	require.NotContains(f.t, metadata(), "drained")
	f.process(1)
	require.Contains(f.t, metadata(), "drained")
}

// checkpointIsRejected requires that no offset is committed without its checkpoint. Such an offset would have
// no mark, so a worker would trust it after a restore.
func checkpointIsRejected(f *fixture) {
	w := f.start()
	f.send(1)
	f.awaitCommit()
	f.db.MustExec(f.t, "alter table %s.checkpoints add check (next_offset <= 1)")
	f.send(1)
	f.awaitLedger(numbers(0, 2))
	require.NoError(f.t, w.stop())
	require.EqualValues(f.t, 1, f.Committed(0))
}

func declaredWhileRunning(f *fixture) {
	f.start()
	f.send(1)
	f.awaitCommit()
	require.NoError(f.t, operator.DeclareRestore(f.t.Context(), f.db.Pool, f.db.Schema, "on-call"))
	_, err := operator.EndRecovery(f.t.Context(), f.db.Pool, f.db.Schema, "", "")
	require.NoError(f.t, err)
	poll.Until(f.t, "the worker has compared its partition again", f.timersRun)
}

// keyFromTheBody has a message that no worker had reached. It has a key, but its record has none.
func keyFromTheBody(f *fixture) {
	f.process(1)
	restore := f.backup()
	f.process(1)
	restore()
	f.Send(0, "2")
	var replayed atomic.Int64
	f.start(f.counting(&replayed), func(c *consumer.Config[pgx.Tx]) {
		c.Key = func(*consumer.Message) []byte { return []byte("account") }
	})
	f.awaitLedger(numbers(0, 3))
	require.EqualValues(f.t, 2, replayed.Load())
}

func beforeFirstCheckpoint(f *fixture) {
	restore := f.backup()
	f.process(5)
	restore()
	f.decide(f.start(), 0, "no checkpoint of this partition", operator.ConfirmRewind)
	f.awaitLedger(numbers(0, 5))
}

// tablesAreMissing keeps the effects, and loses only the library's rows.
func tablesAreMissing(f *fixture) {
	f.process(5)
	f.db.MustExec(f.t, "delete from %s.processed_messages; delete from %s.checkpoints")
	f.send(1)
	f.decide(f.start(), 5, "no checkpoint of this partition", operator.SkipRewind)
	f.awaitLedger(numbers(0, 6))
}

// restoreWithGap restores a database that has the messages 0 to 2, of n. Another client has moved
// the group to offset 6 in the meantime.
func (f *fixture) restoreWithGap(n int) {
	f.process(3)
	restore := f.backup()
	f.process(n - 3)
	restore()
	f.db.MustExec(f.t, "update %s.checkpoints set server = 'another'")
	f.Commit(0, 6)
}

func gapIsReadOnRequest(f *fixture) {
	f.restoreWithGap(8)
	var replayed atomic.Int64
	f.start(f.counting(&replayed))
	f.awaitLedger([]int{0, 1, 2, 6, 7})
	f.send(1)
	f.awaitCommit()
	require.EqualValues(f.t, 3, replayed.Load(), "a new message may be a copy of a skipped one")
	require.False(f.t, f.timersRun())
	require.Equal(f.t, 1, f.db.Int(f.t, "select count(*) from %s.operator_actions where action = 'gap' and note like 'offsets 3 to 5 of %'"))
	require.Equal(f.t, []string{"gap"}, f.rewindStates())

	f.apply(operator.ConfirmGap)
	f.awaitLedger([]int{0, 1, 2, 6, 7, 8, 3, 4, 5})
	poll.Until(f.t, "nothing is left to decide", func() bool { return f.rewindStates() == nil })
	require.True(f.t, f.timersRun())
	before := replayed.Load()
	f.send(1)
	f.awaitCommit()
	require.Equal(f.t, before, replayed.Load(), "the replay has ended")
}

// gapIsSkippedEarly accepts a gap before the messages behind it have run again.
func gapIsSkippedEarly(f *fixture) {
	f.restoreWithGap(8)
	control, err := workers.New(f.db.Pool, workers.Config{Schema: f.db.Schema})
	require.NoError(f.t, err)
	billing := workers.Target{Subscriber: "billing"}
	require.NoError(f.t, control.Pause(f.t.Context(), billing, "failover"))
	w := f.start()
	poll.Equal(f.t, "the checkpoint", 6, func() int { return f.db.Int(f.t, "select next_offset from %s.checkpoints") })
	require.NoError(f.t, w.stop())
	f.apply(operator.SkipGap)
	require.NoError(f.t, control.Resume(f.t.Context(), billing, ""))

	var replayed atomic.Int64
	f.process(1, f.counting(&replayed))
	f.awaitLedger([]int{0, 1, 2, 6, 7, 8})
	require.EqualValues(f.t, 2, replayed.Load(), "6 and 7 have run before, and 8 is new")
}

// gapIsRestoredAgain restores a backup that has an undecided gap, and is older than the limit.
func gapIsRestoredAgain(f *fixture) {
	f.restoreWithGap(8)
	f.process(1)
	restore := f.backup()
	f.process(2)
	restore()
	f.db.MustExec(f.t, "update %s.checkpoints set server = 'a third'")

	var replayed atomic.Int64
	f.start(f.counting(&replayed), func(c *consumer.Config[pgx.Tx]) { c.RewindLimit = time.Nanosecond })
	f.awaitLedger([]int{0, 1, 2, 6, 7, 8, 9, 10})
	f.send(1)
	f.awaitCommit()
	require.EqualValues(f.t, 3, replayed.Load(), "a new message may still be a copy of a skipped one")
	require.False(f.t, f.timersRun())

	f.apply(operator.ConfirmGap)
	f.awaitLedger([]int{0, 1, 2, 6, 7, 8, 9, 10, 11, 3, 4, 5})
	poll.Until(f.t, "timers run", f.timersRun)
}

// gapIsConfirmedAtOnce confirms a gap before the worker that reports it has stored its next checkpoint,
// or marked the group's offset. A trigger does what operator.ConfirmGap does.
func gapIsConfirmedAtOnce(f *fixture) {
	f.restoreWithGap(6)
	f.db.MustExec(f.t, `create function %s.confirm() returns trigger language plpgsql as $$ begin
	new.rewind_state = 'confirmed';
	new.rewind_note = '';
	new.rewind_from = new.next_offset;
	new.gap_start = null;
	new.gap_end = null;
	return new;
end $$`)
	f.db.MustExec(f.t, `create trigger confirm before update on %s.checkpoints
for each row when (new.gap_start is not null) execute function %s.confirm()`)
	f.start()
	f.awaitLedger(numbers(0, 6))
	poll.Until(f.t, "nothing is left to decide", func() bool { return f.rewindStates() == nil })
}

// imitateRestart makes the checkpoints look as if they were written before the server started.
func (f *fixture) imitateRestart() {
	f.db.MustExec(f.t, `update %s.checkpoints
set server = '0 ' || split_part(server, ' ', 2), saved_at = pg_postmaster_start_time(), compared_at = pg_postmaster_start_time()`)
}

// gapAfterASnapshot restores a disk snapshot, which changes only the server's start time, and declares it by setting restored_at.
func gapAfterASnapshot(f *fixture) {
	f.process(3)
	restore := f.backup()
	f.process(3)
	restore()
	f.imitateRestart()
	f.send(2)
	written := time.Now()
	restoredAt := func() time.Time {
		gate := checkpointtable.NewGate(f.db.Schema)
		err := f.db.Pool.AcquireFunc(f.t.Context(), func(conn *pgxpool.Conn) error { return gate.CheckCompared(f.t.Context(), conn, written) })
		require.NoError(f.t, err, "an event that is newer than the server does not wait")
		return gate.RestoredAt()
	}
	require.Zero(f.t, restoredAt())
	f.db.MustExec(f.t, "update %s.checkpoints set restored_at = now()")
	f.readGapInOrder()
	require.WithinRange(f.t, restoredAt(), written, time.Now())
}

// counting counts the handled messages that may have run before a restore.
func (f *fixture) counting(replayed *atomic.Int64) option {
	return func(c *consumer.Config[pgx.Tx]) {
		c.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if _, ok := replay.From(ctx); ok {
				replayed.Add(1)
			}
			return f.book(ctx, tx, m)
		})
	}
}

// changeRegion leaves a database that has 3 of 6 processed messages, and a mirror of the topic with
// another ID and 8 messages.
func (f *fixture) changeRegion() {
	f.process(3)
	restore := f.backup()
	f.process(3)
	restore()
	f.db.MustExec(f.t, "update %s.checkpoints set server = 'another'")
	f.Remake(1)
	poll.Until(f.t, "the old offset is deleted", func() bool { return f.Committed(0) < 0 })
	f.sent = 0
	f.send(8)
}

func mirrorWithOffsets(f *fixture) {
	f.changeRegion()
	f.readGapInOrder()
}

// mirrorWithMetadata has an offset that names the first region's topic. The source rejects it, and an
// operator commits it again.
func mirrorWithMetadata(f *fixture) {
	f.changeRegion()
	f.CommitAs(0, 6, "ackafter topic-id=AAAAAAAAAAAAAAAAAAAAAQ partitions=1")
	require.ErrorContains(f.t, f.start().wait(), "AAAAAAAAAAAAAAAAAAAAAQ")
	f.readGapInOrder()
}

// readGapInOrder moves the group beyond the checkpoint. It then follows the manual: a paused worker
// reports the gap, and is resumed after the confirmation.
func (f *fixture) readGapInOrder() {
	f.Commit(0, 6)
	control, err := workers.New(f.db.Pool, workers.Config{Schema: f.db.Schema})
	require.NoError(f.t, err)
	billing := workers.Target{Subscriber: "billing"}
	require.NoError(f.t, control.Pause(f.t.Context(), billing, "failover"))

	var replayed atomic.Int64
	f.start(f.counting(&replayed))
	poll.Until(f.t, "the gap is reported", func() bool { return slices.Equal(f.rewindStates(), []string{"gap"}) })
	require.False(f.t, f.timersRun())
	f.apply(operator.ConfirmGap)
	poll.Until(f.t, "the rewind has started", func() bool { return slices.Equal(f.rewindStates(), []string{"started"}) })

	require.NoError(f.t, control.Resume(f.t.Context(), billing, ""))
	f.awaitLedger(numbers(0, 8))
	require.EqualValues(f.t, 5, replayed.Load())
}

func mirrorWithoutOffsets(f *fixture) {
	f.changeRegion()
	var replayed atomic.Int64
	w := f.start(f.counting(&replayed))
	f.awaitLedger(numbers(0, 8))
	require.EqualValues(f.t, 5, replayed.Load())

	require.NoError(f.t, w.stop())
	f.process(1, f.counting(&replayed))
	require.EqualValues(f.t, 5, replayed.Load(), "the checkpoint of the first region marks no later message")
}

func (f *fixture) timersRun() bool {
	conn, err := f.db.Pool.Acquire(f.t.Context())
	require.NoError(f.t, err)
	defer conn.Release()
	run, err := checkpointtable.NewGate(f.db.Schema).RetriesMayRun(f.t.Context(), conn, slog.New(slog.DiscardHandler))
	require.NoError(f.t, err)
	return run
}

func rebalanceDuringRewind(f *fixture) {
	f.process(2)
	restore := f.backup()
	f.process(8)
	restore()
	first := f.start(func(c *consumer.Config[pgx.Tx]) {
		c.DrainTimeout = time.Millisecond
		c.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if m.ID == "6" {
				<-ctx.Done()
				return ctx.Err()
			}
			return f.book(ctx, tx, m)
		})
	})
	f.awaitLedger(numbers(0, 6))
	f.start()
	require.NoError(f.t, first.stop())
	f.awaitLedger(numbers(0, 10))
}

func failedMessageIsLost(f *fixture) {
	failing := func(c *consumer.Config[pgx.Tx]) {
		c.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if m.ID == "3" {
				return consumer.Permanent(errors.New("declined"))
			}
			return f.book(ctx, tx, m)
		})
	}
	f.process(2)
	restore := f.backup()
	f.process(3, failing)
	restore()
	f.start(failing)
	poll.Until(f.t, "the message and its successor are set aside again", func() bool {
		return f.db.Int(f.t, "select count(*) from %s.failed_messages where message_id in ('3', '4')") == 2
	})
	f.awaitLedger(numbers(0, 3))
}

// recreatedTopic restores a checkpoint of the old topic, which must not apply to the new one.
func recreatedTopic(f *fixture) {
	f.process(3)
	restore := f.backup()
	f.Remake(1)
	poll.Until(f.t, "the old offset is deleted", func() bool { return f.Committed(0) < 0 })
	f.send(5)
	w := f.start()
	poll.Until(f.t, "the new topic is committed", func() bool { return f.Committed(0) == 5 })
	require.NoError(f.t, w.stop())
	restore()
	f.decide(f.start(), 3, "no checkpoint of this partition", operator.ConfirmRewind)
	f.awaitLedger(numbers(0, 8))
}

func operatorReset(f *fixture) {
	f.process(3)
	_, metadata := f.CommittedAs(0)
	f.send(3)
	f.CommitAs(0, 6, metadata) // forward, by a tool that keeps the metadata
	f.process(2)
	f.awaitLedger([]int{0, 1, 2, 6, 7})

	f.Commit(0, 4)
	w := f.start()
	f.awaitLedger([]int{0, 1, 2, 6, 7, 4, 5})
	require.Zero(f.t, w.Health().Rewinds)
}

// rollbackAndBack commits as a release without checkpoints does.
func rollbackAndBack(f *fixture) {
	f.process(3)
	restore := f.backup()
	f.process(3, func(c *consumer.Config[pgx.Tx]) { c.NoRewind = true })
	f.imitateRestart()
	f.process(3)
	f.awaitLedger(numbers(0, 9))
	require.Equal(f.t, []string{"gap"}, f.rewindStates())
	require.True(f.t, f.timersRun(), "nothing points to a restore")
	f.apply(operator.SkipGap)
	require.Empty(f.t, f.rewindStates())

	restore()
	f.decide(f.start(), 3, "without checkpoints", operator.ConfirmRewind) // the gap in the checkpoints could also be an operator's skip
	f.awaitLedger(numbers(0, 9))
}

func oldWorkWaits(f *fixture) {
	f.process(3)
	restore := f.backup()
	f.process(3)
	restore()
	f.send(1)
	w := f.start(func(c *consumer.Config[pgx.Tx]) { c.RewindLimit = time.Nanosecond })
	f.decide(w, 3, "Config.RewindLimit", operator.ConfirmRewind)
	f.awaitLedger(numbers(0, 7))
}

// resetAfterConfirmation resets the group's offset before any worker has started a confirmed rewind.
func resetAfterConfirmation(f *fixture) {
	f.process(3)
	restore := f.backup()
	f.process(3)
	restore()
	w := f.start(func(c *consumer.Config[pgx.Tx]) { c.RewindLimit = time.Nanosecond })
	f.awaitQuestion(w, 3, "Config.RewindLimit")
	require.NoError(f.t, w.stop())
	f.apply(operator.ConfirmRewind)
	f.Commit(0, 5)
	f.process(1)
	f.awaitLedger([]int{0, 1, 2, 5, 6})
}

func checkpointIsDeleted(f *fixture) {
	f.process(3)
	restore := f.backup()
	f.process(5)
	restore()
	f.DeleteBefore(0, 6)

	f.decide(f.start(), 3, "Kafka has deleted the messages before offset 6", operator.ConfirmRewind)
	f.awaitLedger([]int{0, 1, 2, 6, 7})
}

// downstreamConsumer loses events that were already published. The rewind writes them again with
// the same IDs, so a service with another database skips them.
func downstreamConsumer(f *fixture) {
	downstream := f.startDownstream()
	f.process(3, f.withEvents(downstream))
	restore := f.backup()
	f.process(3, f.withEvents(downstream))
	downstream.awaitLedger(numbers(0, 6))
	f.awaitEmptyOutbox()

	restore()
	f.send(3)
	f.start(f.withEvents(downstream))
	f.awaitLedger(numbers(0, 9))
	downstream.awaitLedger(numbers(0, 9))
	poll.Until(f.t, "the lost events are published again", func() bool { return downstream.Committed(0) >= 12 })
}

// decide makes a decision once w has asked for it.
func (f *fixture) decide(w *worker, booked int, reason string, decision operator.RewindDecision) {
	f.awaitQuestion(w, booked, reason)
	f.apply(decision)
}

// awaitQuestion waits until w asks for a decision for the given reason, with booked messages in the ledger.
func (f *fixture) awaitQuestion(w *worker, booked int, reason string) {
	poll.Until(f.t, "the worker asks for confirmation", func() bool {
		h := w.Health()
		return h.State == consumer.Paused && strings.Contains(h.Reason, "ackafter rewinds confirm")
	})
	require.Contains(f.t, w.Health().Reason, reason)
	require.Equal(f.t, booked, f.booked())
	require.Equal(f.t, []string{"waiting"}, f.rewindStates())
}

func (f *fixture) apply(decision operator.RewindDecision) {
	decided, err := decision.Apply(f.t.Context(), f.db.Pool, f.db.Schema, "billing", "", "on-call")
	require.NoError(f.t, err)
	require.EqualValues(f.t, 1, decided)
}

// rewindStates returns the column "state" of `ackafter rewinds list`.
func (f *fixture) rewindStates() (states []string) {
	report, err := operator.Rewinds(f.t.Context(), f.db.Pool, f.db.Schema)
	require.NoError(f.t, err)
	for _, row := range report.Rows {
		states = append(states, row[slices.Index(report.Columns, "state")].(string))
	}
	return states
}

// renamedSubscriber has no checkpoints and no deduplication records, so a rewind would double effects.
func renamedSubscriber(f *fixture) {
	f.process(3)
	var logged strings.Builder
	f.process(2, func(c *consumer.Config[pgx.Tx]) {
		c.Subscriber = "invoicing"
		c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	})
	f.awaitLedger(numbers(0, 5))
	require.Contains(f.t, logged.String(), "restore its name and keep the group", "a new group would apply the whole history again")
}

// checkpointTracer counts the statements on the table checkpoints.
type checkpointTracer struct{ reads, writes atomic.Int64 }

func (c *checkpointTracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	c.count(data.SQL)
	return ctx
}

func (*checkpointTracer) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (*checkpointTracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
func (*checkpointTracer) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}

func (c *checkpointTracer) TraceBatchQuery(_ context.Context, _ *pgx.Conn, data pgx.TraceBatchQueryData) {
	c.count(data.SQL)
}

func (c *checkpointTracer) count(sql string) {
	switch {
	case !strings.Contains(sql, `"checkpoints"`):
	case strings.HasPrefix(sql, "select"):
		c.reads.Add(1)
	default:
		c.writes.Add(1)
	}
}

func statementsFollowCommits(f *fixture) {
	var tracer checkpointTracer
	config := f.pool.Config()
	config.ConnConfig.Tracer = &tracer
	var err error
	f.pool, err = pgxpool.NewWithConfig(f.t.Context(), config)
	require.NoError(f.t, err)
	f.t.Cleanup(f.pool.Close)

	const messages = 200
	f.send(messages)
	f.start(func(c *consumer.Config[pgx.Tx]) {
		c.Unordered = true
		c.MaxBatch = messages
	})
	f.awaitCommit()
	writes := tracer.writes.Load()
	require.Less(f.t, writes, int64(messages/10))

	reads := tracer.reads.Load()
	poll.Until(f.t, "the checkpoints are verified twice", func() bool { return tracer.reads.Load() >= reads+2 })
	require.Equal(f.t, writes, tracer.writes.Load(), "an idle partition writes nothing")
}
