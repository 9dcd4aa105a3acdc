package browser

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

func cancelTimer(t *testing.T, b *tab, device string) {
	requireFits := func(name string) {
		t.Helper()
		require.True(t, b.MustEval(`() => [...document.querySelectorAll("html, .table")].every((e) => e.scrollWidth <= e.clientWidth)`).Bool(), name)
		b.screenshot(name+"-"+device, "light")
	}
	for _, m := range []*consumer.Message{
		operatortest.Payment("pay-1042", "{}"),
		{ID: "pay-1043", Key: []byte("0b9f6c1e-52d7-4a38-9c41-7e2a8d35f6b0")},
		{ID: "pay-1044"},
	} {
		b.SetAside("billing", m, consumer.ReasonFailed, "book payment: the account is locked")
	}
	b.AddPending("order-7")
	b.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type)
values (now() + interval '1 h', 0, 'remind-4711', 'reminders', 'acct-4711', 'reminder.due')`)

	b.open(b.home + "/messages")
	requireFits("keys")
	b.lookUp(b.MustElement(".key code").MustText())
	requireFits("timer")
	b.follow("Cancel…")
	b.MustElement("[name=note]").MustInput("the customer has paid")
	b.follow("Cancel the event")
	b.requireText("[role=status]", "The event is canceled")
	requireFits("canceled")
	require.Zero(t, b.Int(t, "select count(*) from %s.outbox_scheduled"))

	b.follow("Requests and steps")
	b.requireText("#uncertain", "order-7")
	requireFits("uncertain")
}
