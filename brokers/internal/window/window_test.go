package window

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// In any order of settling, the position to commit never passes an unsettled record or decreases, and
// exactly the uncommitted records take room.
func TestWindowModel(t *testing.T) {
	t.Parallel()
	const limit = 1000
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := New(limit, nil, nil)
		w.Restart(Position{}, true)
		var offsets, unsettled []int64 // the latter are indexes of the former
		var end, last, committed int64
		for range 500 {
			switch n := random.IntN(10); {
			case n < 4:
				w.SkipTo(Position{Offset: end})
				unsettled = append(unsettled, w.Add(end, 0))
				offsets = append(offsets, end)
				end++
			case n < 8 && len(unsettled) > 0:
				i := random.IntN(len(unsettled))
				require.Equal(t, i == 0, w.Settle(unsettled[i]))
				require.False(t, w.Settle(unsettled[i]), "settled twice")
				unsettled = slices.Delete(unsettled, i, i+1)
			case n == 8:
				end += random.Int64N(3)
				w.SkipTo(Position{Offset: end})
				w.SkipTo(Position{Offset: end - 2})
			default:
				m, _ := w.BeginCommit()
				w.Committed(m)
				committed = m.Offset
			}
			want := Progress{Delivered: end, Settled: end, Committed: committed, Idle: len(unsettled) == 0}
			if !want.Idle {
				want.Settled = offsets[unsettled[0]]
			}
			require.Equal(t, want, w.Progress(), "seed %d", seed)
			m, due := w.BeginCommit()
			require.Equal(t, want.Settled, m.Offset, "seed %d", seed)
			require.Equal(t, m.Offset > committed, due, "seed %d", seed)
			require.GreaterOrEqual(t, m.Offset, last)
			last = m.Offset
			below, _ := slices.BinarySearch(offsets, committed)
			require.Equal(t, limit-len(offsets[below:]), w.Room(), "seed %d", seed)
		}
	}
}

func TestRestartBelowTheCommittedOffset(t *testing.T) {
	t.Parallel()
	w := New(2, nil, nil)
	w.Restart(Position{Offset: 20}, true)
	w.Settle(w.Add(20, 0))
	w.Restart(Position{Epoch: -1, Offset: 7}, false)
	require.Equal(t, 1, w.Room(), "a crash would still redeliver the record")
	m, due := w.BeginCommit()
	require.True(t, due)
	require.Equal(t, Position{Epoch: -1, Offset: 7}, m.Position)
	w.Committed(m)
	require.Equal(t, 2, w.Room())
}

func TestFailedCommitSuppressesRequests(t *testing.T) {
	t.Parallel()
	commitSoon := make(chan struct{}, 1)
	w := New(2, nil, commitSoon)
	w.Settle(w.Add(0, 0))
	<-commitSoon
	m, _ := w.BeginCommit()
	w.Settle(w.Add(1, 0))
	require.Empty(t, commitSoon)
	w.Committed(m)
	require.Len(t, commitSoon, 1)
}

func TestHeldWindowHasRoomOnlyAfterASuccessfulCommit(t *testing.T) {
	t.Parallel()
	w := New(10, nil, nil)
	w.HoldUntilCommit()
	w.Restart(Position{Offset: 7}, false)
	mark, due := w.BeginCommit()
	require.True(t, due)
	require.Zero(t, w.Room())
	w.Committed(mark)
	require.Equal(t, 10, w.Room())
}
