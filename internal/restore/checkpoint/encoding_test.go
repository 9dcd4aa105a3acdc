package checkpoint

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/restore/replay"
)

// Workers of earlier releases read these values.
func TestStoredFormOfEachTransition(t *testing.T) {
	t.Parallel()
	never := Columns{From: -1}.Decode()
	replayed := Columns{From: 30}.Decode()
	gap := never.becomeGapWaiting(15, "lost")
	for name, c := range map[string]struct {
		got   Rewind
		state State
		want  Columns
	}{
		"waiting":                    {never.becomeWaiting(20, "old"), Waiting, Columns{"waiting", 20, "old"}},
		"a replay":                   {never.becomeReplaying(20, "read", replay.Offsets{}), Replaying, Columns{"started", 20, "read"}},
		"a replay within an old one": {replayed.becomeReplaying(20, "read", replay.Offsets{}), Replaying, Columns{"started", 30, "read"}},
		"a gap":                      {gap, GapWaiting, Columns{"started", 9223372036854775807, "lost; the log ended before offset 15"}},
		"a replay during a gap":      {gap.becomeReplaying(20, "read", replay.Offsets{}), GapWaiting, Columns{"started", OpenEnd, "read; the log ended before offset 20"}},
		"a switchover": {
			never.becomeReplayingUncommitted(20, "these", replay.Offsets{First: 12, End: 20}), ReplayingUncommitted,
			Columns{"started", 20, "these were not committed, and may have run before the database was replaced; no worker had reached offsets 12 to 19"},
		},
		"nothing to read":            {never.becomeNormal(20, ""), Normal, Columns{"", 20, ""}},
		"nothing to read, once more": {replayed.becomeNormal(20, ""), Normal, Columns{"", 30, ""}},
	} {
		require.Equal(t, c.want, c.got.Columns(), name)
		require.Equal(t, c.state, c.got.State, name)
	}
}

func TestStoredFormOfUnreachedOffsets(t *testing.T) {
	t.Parallel()
	unreached := replay.Offsets{First: 12, End: 20}
	stored := Rewind{}.becomeReplaying(20, "read", unreached).Columns()
	require.Equal(t, "read; no worker had reached offsets 12 to 19", stored.Note)
	require.Equal(t, unreached, stored.Decode().unreached)
}

func TestStateOfALaterReleaseHoldsTimers(t *testing.T) {
	t.Parallel()
	row := Row{Record: Record{Rewind: Columns{State: "paused"}.Decode()}}
	require.Equal(t, []Hold{{Reason: AwaitsReplay}}, Holds([]Row{row}, 0))
	require.Equal(t, "paused", row.Rewind.Columns().State, "a worker replaces the state that it has read")
}

func FuzzUnreached(f *testing.F) {
	f.Add("; the log ended before offset 9")
	f.Add("; no worker had reached offsets 1 to 2")
	f.Add(uncommittedSuffix)
	f.Fuzz(func(t *testing.T, group string) {
		note := describe(Partition{Group: group}, 0, 5) + " are read again"
		require.Zero(t, decodeUnreached(note))
		require.Negative(t, decodeLogEnd(note))
		require.False(t, describesUncommitted(note))
	})
}
