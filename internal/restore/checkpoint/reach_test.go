package checkpoint

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

func TestReached(t *testing.T) {
	t.Parallel()
	const unknown = -1
	logEnd := func(context.Context) (int64, error) { return 50, nil }
	offline := func(context.Context) (int64, error) { return 0, errors.New("no leader") }
	for name, c := range map[string]struct {
		previous Assignment
		ran      []string
		want     int64
	}{
		"after a drained owner":       {Assignment{Committed: 10, Drained: true}, []string{"orders/3@12", "orders/3@10"}, 13},
		"after an owner that was far": {Assignment{Committed: 10, Stopped: true, Reached: 30}, []string{"orders/3@12"}, 30},
		"after a crash":               {Assignment{Committed: 10, EndOffset: logEnd}, []string{"orders/3@12"}, 50},
		"after a crash, offline":      {Assignment{Committed: 10, EndOffset: offline}, []string{"orders/3@12"}, unknown},
		"behind a wrapper":            {Assignment{Committed: 10, Drained: true}, []string{"eu.orders/3@12"}, unknown},
	} {
		k := &Keeper{trackers: map[*Tracker]struct{}{}}
		tracker := &Tracker{keeper: k, partition: Partition{Topic: "orders", Number: 3}}
		tracker.inherited, tracker.inheritedIsKnown = inheritedReach(t.Context(), c.previous)
		k.add(tracker)
		for _, position := range c.ran {
			k.MayRun(position)
		}
		reached, known := tracker.Reached()
		if !known {
			reached = unknown
		}
		require.Equal(t, c.want, reached, name)
	}
}

func TestUnreachedOffsets(t *testing.T) {
	t.Parallel()
	want := replay.Offsets{First: 12, End: 20}
	stopped := Assignment{Committed: 10, Stopped: true, Reached: 12}
	require.Equal(t, want, unreachedOffsets(stopped, Record{Offset: 5}, 20, false))
	require.Zero(t, unreachedOffsets(stopped, Record{Offset: 5}, 20, true), "after a known loss")
	require.Equal(t, want, unreachedOffsets(Assignment{Committed: 12, Drained: true}, Record{Offset: 5}, 20, true))
	require.Zero(t, unreachedOffsets(Assignment{Committed: 10}, Record{Offset: 5}, 20, false), "after a crash")
	require.Zero(t, unreachedOffsets(stopped, Record{Rewind: Rewind{}.becomeGapWaiting(15, "")}, 20, false), "after a gap")

	cautious := Record{Offset: 10, Rewind: Rewind{}.becomeReplaying(15, "", replay.Offsets{})}
	require.Equal(t, replay.Offsets{First: 15, End: 20}, unreachedOffsets(stopped, cautious, 20, false), "during the replay of a known loss")

	record := Record{Rewind: Rewind{}.becomeReplaying(20, "", want)}
	require.Equal(t, want, unreachedOffsets(stopped, record, 20, false), "during the replay of a switchover")
	require.True(t, record.replayExplains(12))
	require.False(t, record.replayExplains(13), "these offsets have run since")
}
