//go:build race

package txguard

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRaceBuildsAssertTheUseOfTheGuard(t *testing.T) {
	t.Parallel()
	const needsPermit = "only a handler with a permit relinquishes its transaction"
	for _, c := range []struct {
		invariant string
		misuse    func(*Caller)
	}{
		{needsPermit, func(c *Caller) { c.Keep("") }},
		{needsPermit, func(c *Caller) { c.KeptFor() }},
		{needsPermit, func(c *Caller) { c.Require(Condition{}) }},
		{needsPermit, (*Caller).Relinquish},
		{"a call leaves the guard once, after it has entered", func(c *Caller) { _ = c.guard.leave(nil) }},
		{"the outcome is read after the end", func(c *Caller) { _, _ = c.guard.outcome(nil) }},
		{"the functions are read after the end", func(c *Caller) { c.guard.afterCommit() }},
	} {
		require.PanicsWithValue(t, "ackafter: broken invariant: "+c.invariant, func() { c.misuse(&Caller{guard: new(guard)}) })
	}
}
