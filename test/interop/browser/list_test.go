package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
)

// listLayout measures the error and the body of each row, and the rows and table that contain them.
const listLayout = `() => {
	const card = document.querySelector(".table"), texts = [...document.querySelectorAll("td.main small")];
	const highest = (elements, height) => Math.max(...[...elements].map(height));
	return {
		texts: texts.length,
		share: Math.min(...texts.map((text) => text.clientWidth / card.clientWidth)),
		lines: highest(texts, (text) => Math.round(text.clientHeight / parseFloat(getComputedStyle(text).lineHeight))),
		row: highest(document.querySelectorAll("tbody tr"), (row) => row.clientHeight),
		overflow: card.scrollWidth - card.clientWidth,
	};
}`

func longValues(t *testing.T, b *tab, device string, maxRowHeight int) {
	const subscriber = "billing-subscription-invoices-europe-west"
	body := `{"object": "event", "data": {"lines": [` + strings.Repeat(`{"sku": "annual-plan-enterprise", "cents": 129900}, `, 10) + `{}]}}`
	for i, reason := range []consumer.Reason{consumer.ReasonPermanent, consumer.ReasonBehind} {
		m := operatortest.Payment(fmt.Sprint("urn:shop:invoice:", strings.Repeat("7f3c9a1e-52d4-4b8e-9c60-0d1f2a3b4c5d:", 3), i), body)
		m.Type = "com.example.billing.subscription.InvoicePaymentActionRequired.v2"
		m.Key = []byte(strings.Repeat("tenant_4b8e9c600d1f2a3b/", 5))
		b.SetAside(subscriber, m, reason, strings.Repeat(`book the invoice: new row for relation "ledger" violates check constraint "not_negative": `, 4))
	}
	ordinary := operatortest.Payment("p-1", `{"cents": 250}`)
	ordinary.Key = []byte("7f3c9a1e-52d4-4b8e-9c60-0d1f2a3b4c5d")
	b.SetAside("mail", ordinary, consumer.ReasonPermanent, "there is no account")
	requireReadable := func(route string, texts, maxRowHeight int) {
		b.open(b.home + "/" + route)
		b.screenshot("long-"+route+"-"+device, "light")
		layout := b.MustEval(listLayout)
		require.Equal(t, texts, layout.Get("texts").Int(), route)
		require.GreaterOrEqual(t, layout.Get("share").Num(), 0.5, route)
		require.LessOrEqual(t, layout.Get("lines").Int(), 2, route)
		require.LessOrEqual(t, layout.Get("row").Int(), maxRowHeight, route)
		require.Zero(t, layout.Get("overflow").Int(), route)
	}
	requireReadable("messages", 6, maxRowHeight)

	b.MustElement("#select-all").MustClick()
	b.follow("Discard selected")
	b.MustElement("[name=note]").MustInput("obsolete")
	b.follow("Discard 3")
	const lineOfTheNote = 22
	requireReadable("discarded", 9, maxRowHeight+lineOfTheNote)
}
