package checkpoint

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/replay"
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

func TestStoredNoteOfUnreachedOffsets(t *testing.T) {
	t.Parallel()
	const suffix = "; no worker had reached offsets 12 to 19"
	stopped := Assignment{Committed: 10, Stopped: true, Reached: 12}
	require.Equal(t, suffix, unreachedNote(stopped, Record{Offset: 5}, 20, false))
	require.Empty(t, unreachedNote(stopped, Record{Offset: 5}, 20, true), "after a known loss")
	require.Equal(t, suffix, unreachedNote(Assignment{Committed: 12, Drained: true}, Record{Offset: 5}, 20, true))
	require.Empty(t, unreachedNote(Assignment{Committed: 10}, Record{Offset: 5}, 20, false), "after a crash")
	require.Empty(t, unreachedNote(stopped, Record{RewindFrom: OpenEnd}, 20, false), "after a gap")

	record := Record{State: Started, RewindFrom: 20, Note: "offsets 5 to 19 are read again" + suffix}
	offsets, _ := record.unreached()
	require.Equal(t, replay.Offsets{First: 12, End: 20}, offsets)
	require.True(t, record.isReplaying(12))
	require.False(t, record.isReplaying(13), "these offsets have run since")
}

func FuzzUnreached(f *testing.F) {
	f.Add("; no worker had reached offsets 1 to 2")
	f.Fuzz(func(t *testing.T, group string) {
		_, ok := Record{Note: describe(Partition{Group: group}, 0, 5) + " are read again"}.unreached()
		require.False(t, ok)
	})
}
