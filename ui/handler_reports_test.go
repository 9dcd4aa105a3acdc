package ui_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/steps"
)

func TestNavigationNamesUncertainStepsAndOrphans(t *testing.T) {
	s := openSite(t)
	s.AddPending("order-7")
	overview := s.get(200, "overview")
	require.Contains(t, find(overview, `(?s)id="findings"(.*?)</ul>`), `href="requests#uncertain"`)

	page := s.get(200, find(overview, `href="([^"]*)">Requests and steps<`))
	for anchor, text := range map[string]string{"pending": "Pending requests: 1", "uncertain": "Uncertain steps: 1", "orphans": "Orphans: 0"} {
		require.Contains(t, page, `href="#`+anchor+`">`+text+`<`)
		require.Contains(t, page, `id="`+anchor+`"`)
	}
}

func TestMessageWithAResolvedStepAdvisesARetry(t *testing.T) {
	s := openSite(t)
	s.fail("m1", "old")
	s.AddPending("m1")
	s.MustExec(t, "update %s.failed_messages set reason = 'permanent', next_attempt_at = null, error = $1", steps.ErrUncertain.Error())
	require.NotContains(t, s.get(200, m1), `id="resolved"`)

	s.MustExec(t, "update %s.steps set state = 'done', result = '1', finished_at = now()")
	page := s.get(200, m1)
	require.Contains(t, page, "Retry the message without editing it")
	require.NotContains(t, page, "Fix the body")

	s.MustExec(t, "update %s.failed_messages set error = 'there is no account'")
	require.Contains(t, s.get(200, m1), "Fix the body")
}
