package browser

import (
	"testing"

	"github.com/go-rod/rod/lib/launcher"
	"github.com/go-rod/rod/lib/proto"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/workers"
)

// Guarantee: D9.
func TestBackNeverMovesATick(t *testing.T) {
	pgtest.URL(t)
	for name, configure := range map[string]func(*launcher.Launcher){
		"with the page cache": func(l *launcher.Launcher) {
			l.Append("enable-features", "CacheControlNoStoreEnterBackForwardCache:level/restore-unless-cookie-change")
		},
		"without the page cache": func(l *launcher.Launcher) { l.Set("disable-back-forward-cache") },
	} {
		t.Run(name, func(t *testing.T) {
			page := startBrowser(t, configure).MustPage()
			cached := name == "with the page cache"
			t.Run("discard", func(t *testing.T) { discardTwice(t, newTab(t, page), cached) })
			t.Run("retry", func(t *testing.T) { retryTwice(t, newTab(t, page), cached) })
		})
	}
}

// backToList goes back through the history to the list of messages, and checks how the browser has restored it.
func (b *tab) backToList(steps int, cached bool) {
	entries, err := b.GetNavigationHistory()
	require.NoError(b.t, err)
	shown := b.WaitEvent(&proto.PageFrameNavigated{})
	require.NoError(b.t, proto.PageNavigateToHistoryEntry{EntryID: entries.Entries[entries.CurrentIndex-steps].ID}.Call(b.Page))
	shown()
	b.MustWait(`() => document.readyState === "complete" && document.querySelector("#select-tools:not([hidden])") !== null`)
	require.Equal(b.t, cached, b.MustEval("() => window.marked === true").Bool(), "the page came from the cache")
}

// tickThree marks the document, ticks its first three rows, and returns their IDs.
func (b *tab) tickThree() (ids []string) {
	b.MustEval("() => { window.marked = true }")
	for i, link := range b.MustElements("td.main a")[:3] {
		ids = append(ids, link.MustText())
		b.clickRow(i)
	}
	return ids
}

func discardTwice(t *testing.T, b *tab, cached bool) {
	b.Fill("billing", 9, "no account #")
	b.open(b.home + "/messages")
	chosen := b.tickThree()
	b.follow("Discard selected")
	for _, id := range chosen {
		b.requireText("#selection", id)
	}
	b.MustElement("[name=note]").MustInput("test accounts")
	b.follow("Discard 3")

	b.backToList(2, cached)
	b.follow("Discard selected")
	b.requireText("h1", "No message is selected")
	require.False(t, b.MustHas("main button"))
	require.Equal(t, 3, b.Int(t, "select count(*) from %s.discarded_messages where message_id = any ($1)", chosen))
	require.Equal(t, 6, b.Int(t, "select count(*) from %s.failed_messages"))
}

func retryTwice(t *testing.T, b *tab, cached bool) {
	b.setAsidePayments(9)
	b.StartWorker()
	b.open(b.home + "/messages")
	chosen := b.tickThree()
	b.follow("Retry selected")
	for _, id := range chosen {
		b.requireText("#selection", id)
	}
	b.follow("Retry 3")
	b.RequireBooked(3)

	b.backToList(2, cached)
	b.follow("Retry selected")
	b.requireText("h1", "There is nothing to retry")
	require.False(t, b.MustHas("main button"))
	require.Zero(t, b.Due())
	b.RequireBooked(3)
}

func errorKeepsTheChoice(t *testing.T, b *tab) {
	b.Fill("billing", 130, "no account #")
	b.Fill("stock", 4, "no stock #")
	failAndGoBack := func() {
		b.MustElement("[name=note]").MustInput(" ")
		b.follow(`Discard \d`)
		b.requireText("h1", "Invalid input")
		b.follow("^Back")
	}
	b.open(b.home + "/messages?subscriber=billing")
	b.clickRow(0)
	b.clickRow(1)
	b.follow("Discard selected")
	failAndGoBack()
	b.requireText("h1", "Discard 2 messages?")
	b.MustElement("[name=note]").MustInput("test accounts")
	b.follow("Discard 2")
	require.Equal(t, 2, b.Int(t, "select count(*) from %s.discarded_messages"))
	require.Regexp(t, `/messages\?subscriber=billing&.*discarded=2$`, b.MustInfo().URL, "the list keeps its filter")

	b.open(b.home + "/messages?subscriber=stock")
	b.follow("Discard these")
	b.Fill("stock", 1, "a later failure")
	b.MustExec(t, "update %s.failed_messages set failed_at = now() where error = 'a later failure'")
	failAndGoBack()
	b.requireText("h1", "Discard 4 messages?")
	b.follow("^Back")
	require.Equal(t, b.home+"/messages?subscriber=stock", b.MustInfo().URL)
	require.Equal(t, 2, b.Int(t, "select count(*) from %s.discarded_messages"))
}

func nextPage(t *testing.T, b *tab) {
	b.Fill("billing", 205, "no account #")
	b.open(b.home + "/messages")
	b.clickRow(0)
	b.requireText("#paging", "A selection applies to this page only")
	b.follow("Next page")
	b.clickRow(0)
	b.follow("Retry selected")
	b.follow("Retry 1")
	require.Equal(t, 1, b.Due())
}

func mismatchStaysMarked(t *testing.T, b *tab) {
	deliver := b.StartWorker()
	deliver(operatortest.Payment("pay-1", operatortest.Repaired))
	deliver(operatortest.Payment("pay-1", `{"cents": 5, "currency": "EUR"}`))
	b.MustExec(t, "alter table %s.bookings add constraint closed check (cents > 5)")
	b.open(b.home + "/messages")
	b.follow("pay-1#")
	b.follow("Retry despite the risk")
	b.MustElementR("#outcome", "Failed again")
	b.requireText(".error", "closed")

	b.MustExec(t, "alter table %s.bookings drop constraint closed")
	b.open(b.home + "/retry-all")
	b.requireText("h1", "There is nothing to retry")
	require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages where reason = 'mismatch' and next_attempt_at is null"))
	b.RequireBooked(1)

	b.open(b.home + "/messages")
	b.follow("pay-1#")
	b.follow("Show the original")
	b.requireText("#state", "processed")
}

func pauses(t *testing.T, b *tab) {
	b.StartWorker()(operatortest.Payment("pay-1", operatortest.Repaired))
	control, err := workers.New(b.Pool, workers.Config{Schema: b.Schema})
	require.NoError(t, err)
	pause := func(topic, reason string) {
		require.NoError(t, control.As("colleague").Pause(t.Context(), workers.Target{Subscriber: "billing", Topic: topic}, reason))
	}
	requirePauses := func(want string) {
		t.Helper()
		require.Equal(t, 1, b.Int(t, `select (coalesce(string_agg(topic || '=' || reason, ' ' order by topic), '') = $1)::int from %s.pauses`, want))
	}

	b.open(b.home + "/pause?subscriber=billing")
	pause("", "first")
	b.MustElement("[name=reason]").MustInput("second")
	b.follow("Pause now")
	b.requireText("h1", "Another operator has changed the pause")
	requirePauses("=first")

	b.open(b.home + "/resume?subscriber=billing")
	pause("", "newer")
	b.follow("Resume now")
	b.requireText("h1", "Another operator has changed the pause")
	requirePauses("=newer")

	pause("invoices", "a")
	pause("payments", "b")
	b.open(b.home + "/workers?refresh=off")
	b.follow("Resume this topic")
	b.follow("Resume now")
	requirePauses("=newer payments=b")
	b.open(b.home + "/resume?subscriber=billing")
	b.follow("Resume now")
	requirePauses("payments=b")
}
