package ui_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func TestOnlyAPostponedMessageNeedsNoAction(t *testing.T) {
	s := openSite(t)
	s.SetAside("billing", operatortest.Payment("m1", "{}"), consumer.ReasonWaiting, "no order yet")
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = now() + interval '1 hour'")
	require.Contains(t, s.get(200, m1), "No action is needed")

	for _, wait := range []inboxlink.Wait{inboxlink.Dependency, inboxlink.PostponedDependency} {
		s.MustExec(t, "update %s.failed_messages set error = $1", wait.Mark("the bank is unreachable"))
		page := s.get(200, m1)
		require.Contains(t, page, "Restore that dependency")
		require.NotContains(t, page, "No action is needed")
	}
}
