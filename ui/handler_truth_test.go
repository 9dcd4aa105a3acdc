package ui_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

// localDestination is a dispatcher and the consumer to which it hands its events.
const localDestination = `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report) values
	('billing', 'a', 'runner', 'shop', 7, '', 'running', now() + interval '1 h', '{"state": "running"}'),
	('ackafter.outbox/billing', 'b', 'dispatcher', 'shop', 7, '', 'running', now() + interval '1 h', '{"state": "running"}')`

func TestChartCountsALocalMessageOnce(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, localDestination)
	s.MustExec(t, `insert into %s.worker_activity (minute, subscriber_id, handled, failed, partition_lag_seconds, queue_lag, delay_seconds)
select date_trunc('minute', now()) - interval '5 min', *, 0, 0, 0 from (values ('billing', 20, 135), ('ackafter.outbox/billing', 155, 0)) counts`)
	chart := func(query string) string {
		return find(s.get(200, "overview?activity=1h"+query), `(?s)id="throughput".*?<svg(.*?)</svg>`)
	}
	const title = `<title>([^<]*135[^<]*)</title>`
	require.Equal(t, find(chart("&subscriber=billing"), title), find(chart(""), title))
}

func TestPausedDestinationSaysWhatContinues(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, localDestination)
	const continues = "Consumers still handle the events that were already handed over"
	require.Contains(t, s.get(200, "pause?subscriber=ackafter.outbox/billing"), continues)
	require.NotContains(t, s.get(200, "workers"), continues)
	s.MustExec(t, "insert into %s.pauses (subscriber_id, topic, reason, actor) values ('ackafter.outbox/billing', '', 'why', 'x')")
	require.Contains(t, s.get(200, "workers"), continues)
	require.NotContains(t, s.get(200, "?subscriber=ackafter.outbox/billing"), "Unknown subscriber")
}

func TestRestoredMessageWithoutAttemptsSaysSo(t *testing.T) {
	s := openSite(t)
	s.SetAsideOvertaken("payments")
	s.MustExec(t, "update %s.failed_messages set attempts = 0 where message_id = 'created'")
	const row = "?selected=true&row=billing/created"
	require.Contains(t, s.get(200, "discard-all"+row), "Later messages with the same key no longer wait")
	s.post(303, "discard-all"+row, "", "note=why")
	require.Contains(t, s.get(200, "restore-all"+row), "becomes the last of its key")
	s.post(303, "restore-all"+row, "", "")
	s.post(303, "retry-selected?selected=true&row=billing/updated", "", "")
	require.NotContains(t, s.get(200, "message?subscriber=billing&id=created"), "Every attempt so far has failed")
	require.Contains(t, s.get(200, "history"), `selected: <a href="find?id=updated">&#34;updated&#34;</a> of billing`)
}

func TestBackLeadsOnlyToOwnLists(t *testing.T) {
	s := openSite(t)
	s.SetAside("billing", operatortest.Payment("m1", "{}"), consumer.ReasonFailed, "no")
	for referer, want := range map[string]string{
		"http://ops.test/ui/messages?key=k&discarded=3": "messages?key=k",
		"http://ops.test/ui/?error=no":                  "./?error=no",
		"https://other.test//messages":                  "messages",
		"http://ops.test/ui/discard-all":                "./?subscriber=billing",
		"javascript:alert(1)":                           "./",
	} {
		r := httptest.NewRequest(http.MethodGet, "/retry-all?subscriber=billing", nil)
		r.Header.Set("Referer", referer)
		require.Equal(t, want, find(s.do(200, r), `href="([^"]*)">Back<`), referer)
	}
}
