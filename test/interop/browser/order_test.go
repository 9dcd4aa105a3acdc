package browser

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func traceOrder(t *testing.T, b *tab) {
	b.PlaceOrder("E-2")
	b.open(b.home)
	b.lookUp("e-2")
	b.requireText(".timeline", "charge-card done")
	b.requireText("li.set_aside", "there is no account")
	b.follow(b.MustElement("li.set_aside a").MustText())
	b.requireText("#steps", "ch_4711")
	b.requireText(".warning", "does not undo them")
	b.screenshot("steps", "light")
	b.follow("Retry now")
	b.AwaitTimeline("shipping")
	b.lookUp("E-2")
	require.Regexp(t, `(?s)payments failed.*on-call retry.*payments processed.*shipping processed`, b.MustElement(".timeline").MustText())
	b.screenshot("timeline", "light")
}

func discardAndRestore(t *testing.T, b *tab) {
	b.Fill("shipping", 300, "create label #: status 503", "create label #: status 503", "create label #: status 429")
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = now() + '1 h', failed_at = now() - (7200 + sequence ^ 2 / 6) * interval '1 s'")
	b.Fill("billing", 40, `book payment: there is no account "acct-#"`)
	b.MustExec(t, "update %s.failed_messages set failed_at = now() - (sequence - 300) ^ 3 * interval '1 s' where subscriber_id = 'billing'")
	b.Fill("stock", 4, "reserve: status 401")
	b.open(b.home + "/overview")
	require.Greater(t, len(b.MustElements(".chart a")), 10)
	b.screenshot("overview", "light")
	b.follow("there is no account")
	b.follow("Discard these")
	b.MustElement("[name=note]").MustInput("test accounts")
	b.screenshot("discard", "light")
	b.follow("Discard 40")
	b.requireText("[role=status]", "Discarded: 40")

	b.follow("Failed messages")
	b.follow("status 401")
	for _, box := range b.MustElements("[name=row]")[:2] {
		box.MustClick()
	}
	b.screenshot("select", "dark")
	b.follow("Discard selected")
	b.MustElement("[name=note]").MustInput("by mistake")
	b.follow("Discard 2")
	b.follow("Review or restore")
	b.MustElement("[name=row]").MustClick()
	b.follow("Restore selected")
	b.follow("Restore 1")
	b.follow("Show all")
	b.follow("^Discarded")
	b.follow("Restore these")
	b.follow("Restore 41")
	require.Equal(t, 344, b.Int(t, "select count(*) from %s.failed_messages"))
	require.Zero(t, b.Due())
}
