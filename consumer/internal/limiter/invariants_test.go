//go:build race

package limiter

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRaceBuildsAssertTheUseOfPermits(t *testing.T) {
	t.Parallel()
	l := &Limiter{Limit: 1}
	p, _ := l.Acquire(false, 1, nil)
	l.Release(p)
	require.PanicsWithValue(t, "ackafter: broken invariant: a permit is released once", func() { l.Release(p) })

	l.waiters = []*Permit{{}}
	require.PanicsWithValue(t, "ackafter: broken invariant: only the first waiter is admitted", func() { l.grant(p) })
}
