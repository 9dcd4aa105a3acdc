package browser

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

func (b *tab) edit(body string) {
	b.MustElement("#edit summary").MustClick()
	b.MustElement("#edit textarea").MustSelectAllText().MustInput(body)
}

// holdBookings makes the worker's handler wait, so that a page is loaded before the outcome of its retry.
func (b *tab) holdBookings() (release func()) {
	tx, err := b.Begin(b.t.Context())
	require.NoError(b.t, err)
	release = func() { _ = tx.Rollback(b.t.Context()) }
	b.t.Cleanup(release)
	_, err = tx.Exec(b.t.Context(), b.SQL("lock table %s.bookings"))
	require.NoError(b.t, err)
	return release
}

// withoutReload fails if the page is loaded again during f.
func (b *tab) withoutReload(f func()) {
	b.MustEval("() => { window.marked = true }")
	f()
	require.True(b.t, b.MustEval("() => window.marked === true").Bool())
}

func repair(t *testing.T, b *tab) {
	deliver := b.StartWorker()
	deliver(operatortest.Payment("pay-1042", operatortest.Broken))
	b.open(b.home)
	b.lookUp("pay-1042")
	b.requireText("#state", "set aside")
	b.requireText(".error", `unknown currency "EURO"`)
	b.requireText("#body", `"order": 9007199254740993`)
	b.screenshot("message", "light")

	b.edit(strings.Replace(operatortest.Broken, "EURO", "eur", 1))
	b.follow("Save and retry")
	b.MustElementR("#outcome", "Failed again. It requires action")
	b.requireText(".error", `unknown currency "eur"`)
	b.screenshot("failed-again", "light")

	b.edit(operatortest.Repaired)
	b.MustElement("#edit [name=note]").MustInput("checkout sent EURO for EUR")
	b.screenshot("edit", "dark")
	release := b.holdBookings()
	b.follow("Save and retry")
	b.withoutReload(func() {
		b.MustElementR("#outcome", "Queued for retry|In progress")
		release()
		b.MustElementR("#outcome", "Processed")
	})
	b.requireText("#state", "processed")
	require.Equal(t, "Processed · pay-1042 · ackafter", b.title())
	require.False(t, b.MustHas("#actions"))
	b.screenshot("repaired", "light")

	deliver(operatortest.Payment("pay-1042", operatortest.Broken))
	b.lookUp("pay-1042")
	b.requireText("#state", "processed")
	b.requireText("#original", "EURO")
	b.requireText("#history", "edit by on-call")
	b.RequireBooked(1)
	require.Zero(t, b.Int(t, "select count(*) from %s.failed_messages"))
}

func retryWithoutWorker(t *testing.T, b *tab) {
	b.SetAside("billing", operatortest.Payment("pay-7", operatortest.Broken), consumer.ReasonFailed, "timeout")
	b.open(b.home + "/find?id=pay-7")
	b.follow("Retry now")
	b.requireText("#outcome", "Waiting for a worker")
	b.screenshot("waiting", "light")

	b.edit(operatortest.Repaired)
	b.withoutReload(func() {
		b.StartWorker()
		b.MustElementR("#outcome", "Failed again")
	})
	b.requireText(".error", `unknown currency "EURO"`)
	b.follow("Save and retry") // the form has stayed open, with its text
	b.MustElementR("#outcome", "Processed")
	b.RequireBooked(1)
}

func retrySelected(t *testing.T, b *tab) {
	for i, body := range []string{operatortest.Repaired, operatortest.Broken, operatortest.Repaired} {
		m := operatortest.Payment("pay-"+string(rune('1'+i)), body)
		m.Key = nil
		b.SetAside("billing", m, consumer.ReasonFailed, "timeout")
	}
	b.open(b.home + "/messages")
	b.MustElement(`[value="billing/pay-1"]`).MustClick()
	b.MustElement(`[value="billing/pay-2"]`).MustClick()
	b.follow("Retry selected")
	b.screenshot("retry-selected", "light")
	b.follow("Retry 2")
	require.Equal(t, 2, b.Due())
	b.withoutReload(func() {
		b.StartWorker()
		b.MustElementR("#outcomes tr", `pay-1[^]*Processed`)
		b.MustElementR("#outcomes tr", `pay-2[^]*unknown currency[^]*Failed again`)
	})
	b.RequireBooked(1)
	b.screenshot("retried", "light")
}
