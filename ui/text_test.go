package ui_test

import (
	"html"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

func TestCommandsAreShownAsCode(t *testing.T) {
	s := openSite(t)
	pages := []string{"", "overview", "workers", "messages", "discarded", "stale", "outbox", "webhooks", "requests", "history", "retry-all"}
	requireNoBackticks := func() {
		t.Helper()
		for _, path := range pages {
			require.NotContains(t, s.get(200, path), "`", path)
		}
	}
	requireNoBackticks()

	s.fail("m1", "{}")
	s.AddPending("order-1")
	s.MustExec(t, `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
values ('billing', 'a', 'runner', 'pod', 7, '', 'paused', now() + interval '1 h',
	jsonb_build_object('state', 'paused', 'state_seconds', 60, 'reason', $1::text))`, "retries wait; see `ackafter status`")
	pages = append(pages, m1, "trace?q=m1")
	requireNoBackticks()
	require.Contains(t, s.get(200, "workers"), "see <code>ackafter status --schema "+s.Schema+"</code>")

	s.MustExec(t, "drop schema %s cascade")
	for _, path := range []string{"", "overview", "outbox"} {
		page := s.get(503, path)
		require.Contains(t, page, "<code>ackafter migrate --schema "+s.Schema+"</code>", path)
		require.NotContains(t, page, "`", path)
	}
}

func TestBackticksOfUsersStay(t *testing.T) {
	s := openSite(t)
	const text = "no column `total` in `orders"
	s.SetAside("billing", operatortest.Payment("m1", "{}"), consumer.ReasonFailed, text)
	s.MustExec(t, "insert into %s.pauses (subscriber_id, topic, reason, actor) values ('billing', '', $1, 'on-call')", text)
	for _, path := range []string{"messages", "workers", m1} {
		require.Contains(t, s.get(200, path), text, path)
	}
	require.Contains(t, find(s.get(200, "overview"), `(?s)id="findings"(.*?)</ul>`), text)
}

func TestErrorForAMissingIDIsShownWhole(t *testing.T) {
	s := openSite(t)
	text := consumer.ErrNoID.Error() + ": it has the headers " + strings.Repeat(`"x-trace" `, 40) + `"x-event-id"`
	s.SetAside("billing", operatortest.Payment("unidentified:1", "{}"), consumer.ReasonUnidentified, text)
	for _, path := range []string{"", "overview", "messages"} {
		require.Contains(t, html.UnescapeString(s.get(200, path)), text, path)
	}
}
