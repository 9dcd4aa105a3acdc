package dispatch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
)

// No scan reads a held event again, so a new event of its lane would overtake one that the index has forgotten.
//
// Guarantee: E3.
func TestRequeueForgetsOnlyTheRemovedEvents(t *testing.T) {
	t.Parallel()
	const lane = 7
	for name, c := range map[string]struct {
		removed int // of the two events in the call
		later   int // events that were held behind the call
		want    []int64
	}{
		"a finished lane":         {removed: 2},
		"events behind the call":  {removed: 2, later: 2, want: []int64{3, 4}},
		"a partly confirmed call": {removed: 1, later: 1, want: []int64{2, 3}},
		"results that were lost":  {later: 1, want: []int64{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var entries []*entry
			for i := range 2 + c.later {
				entries = append(entries, &entry{lane: lane, seq: int64(i + 1), target: brokers.Target{Name: "orders"}, state: deferred})
			}
			slow := &call{entries: entries[:2]}
			for _, e := range slow.entries {
				e.state = inFlight
			}
			var detached detachedCalls
			detached.add([]*call{slow})
			var held heldIndex
			for _, e := range entries {
				held.add(e)
			}
			for _, e := range entries[:c.removed] {
				e.removed.Store(true)
			}
			held.requeue(detached.has)
			require.False(t, held.waitsFor("orders"), "the call has not ended")

			detached.remove(slow)
			held.requeue(detached.has)
			require.Equal(t, c.want != nil, held.blocks(lane, selection{}))
			require.Equal(t, c.want != nil, held.waitsFor("orders"))
			require.Equal(t, c.want, held.choose(func(string) (int, int) { return 1, 10 }, 10).seqs)
		})
	}
}
