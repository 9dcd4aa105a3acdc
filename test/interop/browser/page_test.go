package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// The cases share one tab, since starting it costs more than they do.
func TestInChromium(t *testing.T) {
	pgtest.URL(t)
	page := startBrowser(t).MustPage().MustSetViewport(1280, 720, 1, false)
	t.Run("a message is found, repaired and retried", func(t *testing.T) { repair(t, newTab(t, page)) })
	t.Run("a retry waits for a worker", func(t *testing.T) { retryWithoutWorker(t, newTab(t, page)) })
	t.Run("selected messages are retried", func(t *testing.T) { retrySelected(t, newTab(t, page)) })
	t.Run("a range and all rows are selected", func(t *testing.T) { selectRows(t, newTab(t, page)) })
	t.Run("the charts of a quiet service are readable", func(t *testing.T) { quietService(t, newTab(t, page)) })
	t.Run("a group is retried after its count", func(t *testing.T) { retryGroup(t, newTab(t, page)) })
	t.Run("an order is traced and retried", func(t *testing.T) { traceOrder(t, newTab(t, page)) })
	t.Run("messages are discarded and restored", func(t *testing.T) { discardAndRestore(t, newTab(t, page)) })
	t.Run("a form of another origin changes nothing", func(t *testing.T) { otherOrigin(t, newTab(t, page)) })
	t.Run("the overview survives a restart of its server", func(t *testing.T) { restart(t, newTab(t, page)) })
	t.Run("the first page refreshes around a filter that is being typed", func(t *testing.T) { typing(t, newTab(t, page)) })
	t.Run("the tables of the overview fit their cards", func(t *testing.T) { wideTables(t, newTab(t, page)) })
	t.Run("periodic jobs have compact rows", func(t *testing.T) { jobsTable(t, newTab(t, page)) })
	t.Run("a failed message's key leads to its timer", func(t *testing.T) { cancelTimer(t, newTab(t, page), "desktop") })
	t.Run("a copied error is found and retried by keyboard", func(t *testing.T) { retryByKeyboard(t, newTab(t, page), "desktop") })
	t.Run("long values leave room for the error", func(t *testing.T) { longValues(t, newTab(t, page), "desktop", 160) })
	t.Run("an error page keeps the selection and the filter", func(t *testing.T) { errorKeepsTheChoice(t, newTab(t, page)) })
	t.Run("a selection ends with its page", func(t *testing.T) { nextPage(t, newTab(t, page)) })
	t.Run("a mismatch stays marked after a failed retry", func(t *testing.T) { mismatchStaysMarked(t, newTab(t, page)) })
	t.Run("a form changes only the pause that it has shown", func(t *testing.T) { pauses(t, newTab(t, page)) })
	t.Run("a double click sends one request", func(t *testing.T) {
		var link slowLink
		doubleClicks(t, newTab(t, page, link.wrap), &link, 1)
	})
	t.Run("without the script, the second click gets the first's result", func(t *testing.T) {
		var link slowLink
		doubleClicks(t, newTab(t, page, link.wrap, withoutScript), &link, 2)
	})
	page.MustSetViewport(390, 800, 1, false)
	t.Run("the same works in a narrow window", func(t *testing.T) { retryByKeyboard(t, newTab(t, page), "phone") })
	t.Run("a timer is canceled on a phone", func(t *testing.T) { cancelTimer(t, newTab(t, page), "phone") })
	t.Run("long values fit a phone", func(t *testing.T) { longValues(t, newTab(t, page), "phone", 340) })
	t.Run("markup stays text, and fits a phone", func(t *testing.T) { markup(t, newTab(t, page)) })
}

func retryGroup(t *testing.T, b *tab) {
	b.Fill("shipping", 1284, "create label for order #: carrier answered Service Unavailable")
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = now() + interval '10 minutes'")
	b.Fill("billing", 212, `book payment: there is no account "acct-#"`)
	b.Fill("stock", 37, `ERROR: new row for relation "stock" violates check constraint "not_negative" (SQLSTATE 23514)`)
	b.Fill("billing", 3, "panic: runtime error: index out of range [#] with length 0")
	b.open(b.home)
	b.screenshot("groups", "dark")
	b.follow("there is no account")
	b.follow("Retry these")
	b.requireText("h1", "Retry 212 messages?")
	require.Zero(t, b.Due())
	b.follow("Retry 212")
	b.requireText("[role=status]", "Queued for retry: 212")
	require.Equal(t, 212, b.Due())
}

func otherOrigin(t *testing.T, b *tab) {
	b.Fill("billing", 1, "no")
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><form method="post" action="%s/retry-all"><button>Send</button></form>`, b.home)
	}))
	defer other.Close()
	b.open(other.URL)
	b.follow("Send")
	b.requireText("h1", "came from another site")
	require.Zero(t, b.Due())
}

func markup(t *testing.T, b *tab) {
	requireInert := func() {
		t.Helper()
		b.requireText("main", "<script>document.title")
		require.False(t, b.MustHas(`main script:not([src="select.js"]), img`))
		require.True(t, b.MustEval("() => document.documentElement.scrollWidth <= innerWidth").Bool())
	}
	b.SetAsideWithText(operatortest.Markup)
	b.AddPending(operatortest.Markup)
	b.open(b.home + "/requests")
	requireInert()
	b.open(b.home)
	requireInert()
	b.follow("<script>")
	requireInert()
	b.lookUp(operatortest.Markup)
	requireInert()
	b.MustExec(t, "update %s.steps set state = 'refused', error = 'declined', finished_at = now()")
	b.lookUp(operatortest.Markup)
	require.Equal(t, operatortest.Markup, b.MustElement("textarea").MustProperty("value").Str())
	b.MustElement("#discard summary").MustClick()
	b.MustElement("#discard [name=note]").MustInput(operatortest.Markup)
	b.follow("Discard the message")
	b.requireText("#state", "discarded")
	requireInert()
	b.follow("Timeline")
	requireInert()
}
