package checkpoint

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

func TestHolds(t *testing.T) {
	t.Parallel()
	restarted := Row{Stale: true}
	moved := Row{Stale: true, Record: Record{Moved: true}}
	abandoned := Row{Stale: true, Record: Record{Moved: true, Age: abandonedAfter}}
	started := Row{ComparedFor: time.Hour, Record: Record{Rewind: Rewind{State: Replaying}}}
	waiting := Row{Record: Record{Rewind: Rewind{State: Waiting}}}
	for name, c := range map[string]struct {
		rows   []Row
		waited time.Duration
		want   []Hold
	}{
		"no Kafka":                                 {},
		"compared on this server":                  {rows: []Row{{ComparedFor: time.Second}}},
		"a gap":                                    {rows: []Row{{ComparedFor: time.Second, HasGap: true}}},
		"a gap after a restore":                    {rows: []Row{{Record: Record{Rewind: Rewind{State: GapWaiting}}}}, want: []Hold{{Reason: AwaitsGapDecision}}},
		"a restart":                                {rows: []Row{restarted}, want: []Hold{{Reason: AwaitsComparison}}},
		"a restart, and Kafka is unavailable":      {rows: []Row{restarted}, waited: comparisonWait},
		"a restore, and Kafka is unavailable":      {rows: []Row{moved}, waited: time.Hour, want: []Hold{{Reason: AwaitsComparisonOfCopy}}},
		"a restore, and one partition is compared": {rows: []Row{moved, {ComparedFor: time.Second}}, waited: time.Hour, want: []Hold{{Reason: AwaitsComparison}}},
		"a restore, and a topic is no longer read": {rows: []Row{moved, {ComparedFor: comparisonWait}}},
		"a restore, and the subscriber is gone":    {rows: []Row{abandoned}},
		"a long replay":                            {rows: []Row{started}, waited: time.Hour, want: []Hold{{Reason: AwaitsReplay}}},
		"one partition of a replay waits":          {rows: []Row{waiting, started}, want: []Hold{{Reason: AwaitsRewindDecision}}},
		"a restore, and another subscriber is compared": {
			rows: []Row{moved, {Subscriber: "other", ComparedFor: time.Hour}}, waited: time.Hour, want: []Hold{{Reason: AwaitsComparisonOfCopy}},
		},
	} {
		require.Equal(t, c.want, Holds(c.rows, c.waited), name)
	}
}

func TestTimersDoNotWaitForAnUnreachedBacklog(t *testing.T) {
	t.Parallel()
	const offsets = `offsets 10 to 19 of orders/0 in group "shop"`
	backlog := replay.Offsets{First: 12, End: 20}
	switchover := Rewind{}.becomeReplayingUncommitted(20, offsets, backlog)
	for name, c := range map[string]struct {
		rewind     Rewind
		checkpoint int64
		held       bool
	}{
		"a message that was running remains": {switchover, 11, true},
		"only the backlog remains":           {switchover, 12, false},
		"the worker has crashed":             {Rewind{}.becomeReplayingUncommitted(20, offsets, replay.Offsets{}), 19, true},
		"acknowledged work was lost":         {Rewind{}.becomeReplaying(20, offsets+" are read again", backlog), 12, true},
		"an earlier gap is still undecided":  {Rewind{}.becomeGapWaiting(5, "lost").becomeReplayingUncommitted(20, offsets, backlog), 12, true},
	} {
		row := Row{Record: Record{Rewind: c.rewind, Offset: c.checkpoint}}
		require.Equal(t, c.held, len(Holds([]Row{row}, 0)) > 0, name)
	}

	caughtUp := Row{Record: Record{Rewind: switchover, Offset: 12}}
	behind := Row{Record: Record{Rewind: switchover, Offset: 11}}
	require.NotEmpty(t, Holds([]Row{behind, caughtUp}, 0), "another partition is behind")
	caughtUp.Stale = true
	caughtUp.Moved = true
	require.NotEmpty(t, Holds([]Row{caughtUp}, time.Hour), "the database was replaced once more")
}

func TestEndsApplyToTheCurrentTopicOfASubscriber(t *testing.T) {
	t.Parallel()
	row := func(subscriber, topic string, end int64, age time.Duration) Row {
		return Row{Subscriber: subscriber, Partition: Partition{Topic: topic, Number: 3}, Record: Record{Rewind: Rewind{end: end}, Age: age}}
	}
	ranges := Ranges([]Row{
		row("billing", "orders", 20, time.Second),
		row("shipping", "orders", 50, 0),
		row("billing", "recreated", -1, time.Second),
		row("billing", "recreated", 20, time.Hour),
	})["billing"]
	for position, want := range map[string]bool{
		"orders/3@0": true, "orders/3@19": true,
		"orders/3@20": false, "orders/2@0": false, "recreated/3@0": false, "orders/3": false, "queue orders #17": false,
	} {
		require.Equal(t, want, ranges.Covers(position, time.Time{}), position)
	}
}

func TestRestoredAt(t *testing.T) {
	t.Parallel()
	metAt := time.Now()
	earlier := metAt.Add(-time.Hour)
	moved := Row{Stale: true, Record: Record{Moved: true}}
	require.Zero(t, RestoredAt([]Row{{Stale: true}}, metAt), "a restart")
	require.Equal(t, metAt, RestoredAt([]Row{moved}, metAt), "Kafka is unavailable")
	require.Equal(t, earlier, RestoredAt([]Row{moved, {ComparedFor: time.Hour, RestoredAt: earlier}}, metAt), "one subscriber is stopped")
}

// The messages that arrived during the outage may cancel timers that have become due since.
func TestDeclaredRestoreHoldsTimersForTheWholeBacklog(t *testing.T) {
	t.Parallel()
	drained := Assignment{Committed: 12, Drained: true}
	for _, declared := range []bool{true, false} {
		rewind := uncommittedRewind(drained, Record{Offset: 12, Declared: declared}, 12, 20)
		_, held := rewindHold([]Row{{Record: Record{Offset: 12, Rewind: rewind}}})
		require.Equal(t, declared, held, "declared: %v", declared)
	}
}

// A stored note without the suffix may follow a switchover or a declared restore.
func TestReplayWithoutTheSuffixHoldsTimersForTheWholeBacklog(t *testing.T) {
	t.Parallel()
	const note = `offsets 12 to 19 of orders/0 in group "shop" may have run before the database was replaced; no worker had reached offsets 12 to 19`
	row := Row{Record: Record{Offset: 12, Rewind: Columns{State: "started", From: 20, Note: note}.Decode()}}
	require.Equal(t, []Hold{{Reason: AwaitsReplay}}, Holds([]Row{row}, 0))
}
