package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/go-rod/rod/lib/input"
	"github.com/go-rod/rod/lib/proto"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

// tabTo presses Tab until the focused element begins with text or has that name, and returns the number of presses.
func (b *tab) tabTo(text string) (presses int) {
	b.t.Helper()
	const isFocused = `text => document.activeElement.matches("a, button, input") &&
		(document.activeElement.name === text || document.activeElement.textContent.startsWith(text))`
	for !b.MustEval(isFocused, text).Bool() {
		require.Less(b.t, presses, 100, "the keyboard does not reach %q", text)
		require.NoError(b.t, b.Keyboard.Type(input.Tab))
		presses++
	}
	return presses
}

// submit presses Enter, and waits for the next page.
func (b *tab) submit() {
	loaded := b.WaitEvent(&proto.PageLoadEventFired{})
	require.NoError(b.t, b.Keyboard.Type(input.Enter))
	loaded()
}

// copyText returns what the browser would put on the clipboard for an element.
func (b *tab) copyText(selector string) string {
	return b.MustElement(selector).MustEval(`() => { getSelection().selectAllChildren(this); return getSelection().toString() }`).Str()
}

func retryByKeyboard(t *testing.T, b *tab, device string) {
	for i := range 3 {
		m := operatortest.Payment(fmt.Sprint("pay-104", i), operatortest.Repaired)
		m.Key = fmt.Append(nil, "acct-", i)
		b.SetAside("billing", m, consumer.ReasonPermanent,
			fmt.Sprintf(`book order %d:  ERROR: null value in column "carrier" of relation "shipments" (SQLSTATE 23502)`, 4711+i))
	}
	b.Fill("shipping", 2, "no stock")
	b.open(b.home + "/")
	presses := b.tabTo("Skip to the messages")
	b.screenshotOfWindow("skip-" + device)
	require.NoError(t, b.Keyboard.Type(input.Enter))
	presses += b.tabTo("Retry…")
	t.Logf("tabs to the first Retry: %d", presses)
	require.LessOrEqual(t, presses, 10)

	copied := b.copyText("#results a.code")
	require.Contains(t, copied, "column carrier")
	b.open(b.home + "/messages")
	b.screenshot("messages-"+device, "light")
	require.True(t, b.MustEval("() => document.documentElement.scrollWidth <= innerWidth").Bool())
	b.tabTo("error")
	b.MustInsertText(copied)
	b.submit()
	require.Equal(t, 3, strings.Count(b.MustElement("#results").MustText(), `"currency": "EUR"`))

	b.tabTo("Retry these")
	b.submit()
	b.requireText("h1", "Retry 3 messages?")
	b.tabTo("Retry 3")
	b.submit()
	b.requireText("[role=status]", "Queued for retry: 3")
	b.StartWorker()
	b.RequireBooked(3)

	b.open(b.home + "/pause?subscriber=billing")
	b.screenshot("pause-"+device, "light")
	b.tabTo("reason")
	b.MustInsertText("incident")
	b.tabTo("topic")
	b.MustInsertText("payment.*")
	b.submit()
	b.requireText("main [role=alert]", "The pause is stored, but")
	b.screenshot("paused-"+device, "light")
}
