package ui_test

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

func TestBulkDiscardAffectsOnlyWhatWasConfirmed(t *testing.T) {
	s := openSite(t)
	s.fail("counted", "")
	page := s.get(200, "discard-all?subscriber=billing")
	require.Contains(t, page, "Discard 1 message?")
	s.fail("later", "")
	action := find(page, `method="post" action="(.*?)"`)
	s.post(400, action, "", "note=+")
	s.post(400, action, "", "note=test&row=malformed")
	s.post(303, action, "", "note=test&selected=true")
	require.Zero(t, s.Int(t, "select count(*) from %s.discarded_messages"))
	s.post(303, action, "", "note=test")
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.discarded_messages"))
	require.Contains(t, s.get(200, "?subscriber=Billing"), "Unknown subscriber")
	require.NotContains(t, s.get(200, "?subscriber=billing"), "Unknown subscriber")
}

func TestTimelineAndSelectionKeepTextInert(t *testing.T) {
	s := openSite(t)
	text := operatortest.Markup + operatortest.Controls
	s.SetAsideWithText(text)
	row := "row=" + url.QueryEscape(find(s.get(200, "messages"), `name="row" value="(.*?)"`))
	for _, path := range []string{"overview", "overview?range=30d", "trace?q=" + url.QueryEscape(text), "discard-all?" + row} {
		page := s.get(200, path)
		require.Contains(t, page, "&lt;script&gt;", path)
		require.NotRegexp(t, "<script>|\x1b|\u202e", page, path)
	}
	s.get(400, "overview?range=1")
	s.get(400, "trace?q=a&page=99999999999999999999")
	s.get(404, "trace?q=%00%ff")
	s.get(404, "trace")
}
