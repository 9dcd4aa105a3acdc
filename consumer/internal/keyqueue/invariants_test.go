//go:build race

package keyqueue

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type sameKey struct{ Node[*sameKey] }

func (*sameKey) Key() []byte { return []byte("key") }

func TestRaceBuildsAssertTheUseOfItems(t *testing.T) {
	t.Parallel()
	for invariant, misuse := range map[string]func(q *Queue[*sameKey], first, second *sameKey){
		"an item is done once":                     func(q *Queue[*sameKey], first, _ *sameKey) { q.Done(first, first) },
		"the items of a key are returned in order": func(q *Queue[*sameKey], first, second *sameKey) { q.Requeue(second, first) },
		"the bytes of an item count again before it is done": func(q *Queue[*sameKey], first, _ *sameKey) {
			q.Exempt(first, true)
			q.Done(first)
		},
		"the bytes of an item count again before it is returned": func(q *Queue[*sameKey], first, _ *sameKey) {
			q.Exempt(first, true)
			q.Requeue(first)
		},
	} {
		q := New[*sameKey](2, &MemoryLimit{Bytes: 1})
		first, second := new(sameKey), new(sameKey)
		q.Add(first, second)
		q.Take(func() bool { return true }, func() bool { return false }, func(*sameKey) bool { return true })
		require.PanicsWithValue(t, "ackafter: broken invariant: "+invariant, func() { misuse(q, first, second) })
	}
}
