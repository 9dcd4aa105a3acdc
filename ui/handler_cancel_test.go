package ui_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/ui"
)

func TestTimerBeyondTheListIsCanceledFromTheSearch(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type)
select timestamptz '2100-01-01Z' + i * interval '1 min', 0, 'expire/' || i, 't', 'order-' || i, '' from generate_series(1, 300) i;
insert into %s.outbox (shard, id, aggregatetype, aggregateid, type) values (0, 'due', 't', 'order-300', '')`)
	require.NotContains(t, s.get(200, "outbox"), "expire/300")
	require.NotContains(t, newSite(t, s.DB, ui.Config{}).get(200, "find?id=order-300"), "Cancel…", "read-only")
	require.Contains(t, s.get(200, "find?id=expire/300"), "Cancel…")

	found := s.get(200, "find?id=order-300")
	require.Contains(t, found, "due 2100-01-01 05:00:00 UTC")
	require.Equal(t, 1, strings.Count(found, "Cancel…"), "an event that is due cannot be canceled")
	form := s.get(200, find(found, `href="([^"]*)">Cancel…`))
	require.Equal(t, "trace?q=order-300", find(form, `href="([^"]*)">Back`))
	result := s.get(200, s.cancel(form))
	require.Contains(t, result, "The event is canceled")
	require.Contains(t, result, `Timeline of <span class="code">order-300<`)
	require.NotContains(t, s.get(200, "find?id=order-300"), "Cancel…")
	require.Equal(t, 299, s.Int(t, "select count(*) from %s.outbox_scheduled"))
}

func TestTimerOfALargeOperationIsCanceledFromTheSearch(t *testing.T) {
	s := openSite(t)
	s.FanOut(timeline.Message, "tick-1", 300)
	for _, address := range []string{"find?id=customer-299", "trace?q=customer-299", "find?id=remind-299"} {
		found := s.get(200, address)
		require.Contains(t, found, "matching entries only", address)
		require.Equal(t, 1, strings.Count(found, "Cancel…"), address)
	}

	found := s.get(200, "find?id=customer-299")
	whole := s.get(200, find(found, `href="([^"]*)">Show all entries`))
	require.Contains(t, whole, "Next page")
	require.NotContains(t, whole, "matching entries")

	result := s.get(200, s.cancel(s.get(200, find(found, `href="([^"]*)">Cancel…`))))
	require.Contains(t, result, "invoice-299")
	require.NotContains(t, result, "Cancel…")
	require.Equal(t, 299, s.Int(t, "select count(*) from %s.outbox_scheduled"))
}

func TestCancelingATimerReturnsToWhereItWasFound(t *testing.T) {
	s := openSite(t)
	const address = "//example.test/?a=b#c"
	s.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type)
values ('2100-01-01Z', 0, 'listed', 't', '', ''), ('2100-01-01Z', 0, 'searched', 't', '`+address+`', '')`)

	require.Equal(t, "outbox?canceled=1", s.cancel(s.get(200, "cancel?id=listed")))

	found := s.get(200, "find?id="+url.QueryEscape(address))
	next := s.cancel(s.get(200, find(found, `href="([^"]*)">Cancel…`)))
	require.Equal(t, "trace?q="+url.QueryEscape(address)+"&canceled=1", next, "the search is never the target itself")
	emptySearch := s.get(200, next)
	require.Contains(t, emptySearch, "The event is canceled")
	require.NotContains(t, emptySearch, "Nothing was found")
}

func TestCanceledTimerIsDescribedBeforeAndFoundAfterwards(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, destination, aggregatetype, aggregateid, type)
select '2100-01-01Z', 0, 'remind-1', destination, 'reminders', 'order-1', '' from unnest('{mail,sms}'::text[]) destination`)
	form := s.get(200, "cancel?id=remind-1")
	for _, fact := range []string{"<b>2</b>", "order-1", "mail", "sms", "2100-01-01 00:00:00 UTC"} {
		require.Contains(t, form, fact)
	}
	s.cancel(form)
	for _, query := range []string{"remind-1", "order-1"} {
		require.Regexp(t, `(?s)Canceled timers.*by on-call.*paid`, s.get(200, "find?id="+query))
	}
	s.get(404, "find?id=order")
	require.Contains(t, s.get(200, "cancel?id=remind-1"), "No scheduled event has this ID")
}

// cancel submits the form of a confirmation page, and returns the address of the next page.
func (s *site) cancel(confirmation string) string {
	s.t.Helper()
	r := httptest.NewRequest(http.MethodPost, "/"+find(confirmation, `method="post" action="(.*?)"`), strings.NewReader("note=paid"))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	require.Equal(s.t, http.StatusSeeOther, w.Code, w.Body)
	return w.Header().Get("Location")
}
