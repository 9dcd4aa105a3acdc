package dispatch

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEventCommittedDuringTheWaitForAStandbyEndsTheScan(t *testing.T) {
	t.Parallel()
	read := []*entry{{seq: 3}, {seq: 4}, {seq: 5}}
	keep := func(replicated ...int64) scan {
		s := scan{entries: read, complete: true}
		s.keepReplicated(replicated)
		return s
	}
	require.Equal(t, scan{entries: read, complete: true}, keep(2, 3, 4, 5), "another dispatcher has published 2")
	require.Equal(t, scan{entries: read[:1]}, keep(3, 5))
	require.Empty(t, keep().entries)
}
