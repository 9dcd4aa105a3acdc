package ui_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Guarantee: S8.
func TestChangeOfAMessageWithStepsNeedsAConfirmation(t *testing.T) {
	t.Parallel()
	const changed = "select count(*) from (select from %s.discarded_messages union all select from %s.failed_messages where body = 'new') changed"
	for name, c := range map[string]struct{ page, form string }{
		"edit":         {m1, "action=edit&body=new"},
		"discard":      {m1, "action=discard&note=why"},
		"bulk discard": {"discard-all?subscriber=billing", "note=why"},
	} {
		t.Run(name+" after a charge", func(t *testing.T) {
			s := openSite(t)
			s.fail("m1", "old")
			s.AddPending("m1")
			s.MustExec(t, "update %s.steps set state = 'done', result = '1', finished_at = now()")
			require.Contains(t, s.get(200, c.page), `name="despite-steps" value="true" required`)
			require.Contains(t, s.post(409, c.page, "old", c.form), "confirm the steps")
			require.Zero(t, s.Int(t, changed))
			s.post(303, c.page, "old", c.form+"&despite-steps=true")
			require.Equal(t, 1, s.Int(t, changed))
		})
		t.Run(name+" after a decline", func(t *testing.T) {
			s := openSite(t)
			s.fail("m1", "old")
			s.AddPending("m1")
			s.MustExec(t, "update %s.steps set state = 'refused', error = 'declined', finished_at = now()")
			require.NotContains(t, s.get(200, c.page), "despite-steps")
			s.post(303, c.page, "old", c.form)
			require.Equal(t, 1, s.Int(t, changed))
		})
	}
}
