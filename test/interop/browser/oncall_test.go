package browser

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/ui"
)

// Guarantee: D9.
func TestOnCallInChromium(t *testing.T) {
	pgtest.URL(t)
	page := startBrowser(t).MustPage().MustSetViewport(1280, 800, 1, false)
	for _, c := range []struct {
		name string
		run  func(*testing.T, *tab)
	}{
		{"an action changes only what it has counted", onlyWhatWasCounted},
		{"a cancel deletes only the timers that it has shown", onlyShownTimers},
		{"an original knows its copies", originalAndCopy},
		{"an emptied last page shows the remaining rows", emptiedLastPage},
		{"a step is settled before its message", settleStep},
		{"a lost commit is not confirmed", lostCommit},
		{"a discard leads to its messages", reviewDiscard},
		{"the overview agrees with itself", overviewAgrees},
		{"five groups fit the first screen", fiveGroups},
		{"webhooks, requests, orphans and the lag have data", pagesWithData},
		{"a message from Kafka is repaired", repairFromKafka},
		{"a message from RabbitMQ is repaired", repairFromRabbitMQ},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, newTab(t, page)) })
	}
}

// colleague is another operator's store.
func (b *tab) colleague() *failures.Store {
	store, err := failures.New(b.Pool, failures.Config{Schema: b.Schema})
	require.NoError(b.t, err)
	return store.As("colleague")
}

func (b *tab) discardAs(text, note string) {
	_, err := b.colleague().DiscardAll(b.t.Context(), failures.Filter{ErrorContains: text}, note)
	require.NoError(b.t, err)
}

func (b *tab) restoreAs(text string) {
	_, err := b.colleague().RestoreAll(b.t.Context(), failures.Filter{ErrorContains: text})
	require.NoError(b.t, err)
}

func (b *tab) requireNoText(selector, unwanted string) {
	b.t.Helper()
	require.NotContains(b.t, b.MustElement(selector).MustText(), unwanted)
}

func onlyWhatWasCounted(t *testing.T, b *tab) {
	b.Fill("billing", 7, "timeout of the bank")
	b.Fill("billing", 3, "timeout of the shop")
	b.discardAs("shop", "later")
	b.open(b.home + "/retry-all?error=timeout")
	b.restoreAs("shop")
	b.follow("Retry 7")
	require.Equal(t, 7, b.Due())

	b.discardAs("bank", "later")
	b.open(b.home + "/discard-all?error=timeout")
	b.restoreAs("bank")
	b.MustElement("[name=note]").MustInput("obsolete")
	b.follow("Discard 3")
	b.requireText("[role=status]", "Discarded: 3")

	b.Fill("billing", 2, "declined")
	b.open(b.home + "/retry-all?error=declined")
	b.MustExec(t, "update %s.failed_messages set error = 'declined'")
	b.follow("Retry 2")
	b.requireText("h1", "out of date")
	require.Zero(t, b.Due())
	b.follow("Back")
	b.requireText("h1", "Retry 9 messages?")
}

const reminder = `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type)
values (now() + interval '1 h', 0, 'remind-7', 'reminders', $1, '')`

func onlyShownTimers(t *testing.T, b *tab) {
	cancel := func() {
		b.MustElement("[name=note]").MustInput("paid")
		b.follow("Cancel the event")
	}
	b.MustExec(t, reminder, "ann")
	b.open(b.home + "/cancel?id=remind-7")
	b.MustExec(t, reminder, "bob")
	cancel()
	b.requireText("h1", "out of date")
	require.Equal(t, 2, b.Int(t, "select count(*) from %s.outbox_scheduled"))
	b.follow("Back")
	b.requireText("main", "bob")
	cancel()
	require.Zero(t, b.Int(t, "select count(*) from %s.outbox_scheduled"))

	b.follow("Show the history")
	b.follow("remind-7")
	b.requireText("#cancellations", "paid")
}

func originalAndCopy(t *testing.T, b *tab) {
	deliver := b.StartWorker()
	deliver(operatortest.Payment("pay-1", operatortest.Broken))
	deliver(operatortest.Payment("pay-1", operatortest.Repaired))
	original := b.home + "/message?subscriber=billing&id=pay-1"
	b.open(original)
	b.requireText("#copies", "set aside")
	b.follow("pay-1#")
	b.follow("Retry despite the risk")
	b.MustElementR("#outcome", `Blocked[^]*"pay-1"`)
	b.requireText(".error", "another body")
	b.requireText("#blocker", "unknown currency")
	b.screenshot("blocked-mismatch", "light")

	b.discardAs("unknown currency", "replaced")
	b.follow("Retry despite the risk")
	b.MustElementR("#outcome", "Processed")
	b.restoreAs("unknown currency")
	b.open(b.home + "/retry-all")
	b.requireText("form [role=alert]", `"pay-1"`)
	b.requireText("button.danger", "despite the risk")

	b.open(original)
	b.requireText("#copies", "processed")
	b.screenshot("original", "light")
	b.edit(operatortest.Repaired)
	b.MustEval(`() => document.querySelector("#edit [name=despite-copy]").remove()`) // as in a form from before the copy's retry
	b.follow("Save and retry despite the risk")
	b.requireText("h1", "A copy has taken effect")
	b.RequireBooked(1)

	b.follow("Back")
	b.edit(operatortest.Repaired)
	b.follow("Save and retry despite the risk")
	b.MustElementR("#outcome", "Processed")
	b.RequireBooked(2)
	b.requireText("#body", `"EUR"`)
	b.requireText("#original", `"EURO"`)
}

func emptiedLastPage(t *testing.T, b *tab) {
	b.Fill("billing", 52, "timeout")
	b.open(b.home + "/messages")
	b.follow("Next page")
	id := b.MustElement("td.main a").MustText()
	require.Equal(t, "Select "+id, *b.MustElement("[name=row]").MustAttribute("aria-label"))
	b.MustElement("#select-all").MustClick()
	b.follow("Discard selected")
	b.MustElement("[name=note]").MustInput("obsolete")
	b.follow("Discard 2")
	b.requireText("[role=status]", "Discarded: 2")
	require.Len(t, b.MustElements("[name=row]"), 50)
}

func lostCommit(t *testing.T, b *tab) {
	proxy, through := faultproxy.InFrontOf(t, pgtest.URL(t))
	pool := pgtest.Pool(t, through)
	t.Cleanup(pool.Close)
	handler, err := ui.New(pool, ui.Config{Schema: b.Schema, Actor: func(*http.Request) string { return "on-call" }})
	require.NoError(t, err)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	b.Fill("billing", 1, "timeout")
	b.MustExec(t, reminder, "ann")

	for _, c := range []struct{ form, field, button, changed string }{
		{"cancel?id=remind-7", "note", "Cancel the event", "1 - count(*) from %s.outbox_scheduled"},
		{"pause?subscriber=billing", "reason", "^Pause", "count(*) from %s.pauses"},
	} {
		b.open(server.URL + "/" + c.form)
		b.MustElement("[name=" + c.field + "]").MustInput("incident")
		// The history is written last, so that the next commit is that of the change.
		held, err := b.Begin(t.Context())
		require.NoError(t, err)
		_, err = held.Exec(t.Context(), b.SQL("lock table %s.operator_actions in share mode"))
		require.NoError(t, err)
		b.MustElementR("main button", c.button).MustEval("() => { setTimeout(() => this.click()) }")
		poll.Equal(t, "the sessions that wait for the history", 1, func() int {
			return b.Int(t, "select count(*) from pg_locks where not granted and relation = $1::text::regclass", b.SQL("%s.operator_actions"))
		})
		proxy.CutBefore(faultproxy.Reply, "COMMIT\x00")
		require.NoError(t, held.Rollback(t.Context()))
		b.MustElementR("h1", "The change is not confirmed")
		require.Equal(t, 1, b.Int(t, "select "+c.changed), c.form)
	}
}

func reviewDiscard(t *testing.T, b *tab) {
	b.Fill("billing", 4, "declined")
	b.discardAs("declined", "last week")
	b.Fill("billing", 2, "timeout")
	b.open(b.home + "/discard-all?error=timeout")
	b.MustElement("[name=note]").MustInput("booked by hand")
	b.follow("Discard 2")
	b.follow("Review or restore them")
	require.Len(t, b.MustElements("[name=row]"), 2)
	b.requireText(".discard", "Discarded by on-call: booked by hand")
	b.screenshot("discarded", "light")
	b.follow("Restore these")
	b.requireText("h1", "Restore 2 messages?")
}

func fiveGroups(t *testing.T, b *tab) {
	for _, name := range []string{"billing", "mail", "payouts", "shipping", "stock", "tax"} {
		b.Fill(name, 12, "call the "+name+" provider for order #: Service Unavailable")
	}
	b.SetAside("billing", operatortest.Payment("head", "{}"), consumer.ReasonFailed, "call the billing provider for order 1: Service Unavailable")
	b.SetAside("billing", operatortest.Payment("blocked", "{}"), consumer.ReasonBehind, "waits for its key")
	b.open(b.home + "/")
	require.GreaterOrEqual(t, len(b.MustElements("#findings li")), 6)
	b.requireText("#headline", "require action")
	b.screenshotOfWindow("five-groups")
	visible := b.MustEval(`() => [...document.querySelectorAll("#results tbody tr")].filter((row) => row.getBoundingClientRect().bottom <= innerHeight).length`)
	require.GreaterOrEqual(t, visible.Int(), 5)
	require.Contains(t, b.title(), "Warning")
}
