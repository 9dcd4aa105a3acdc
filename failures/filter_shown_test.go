package failures_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

func (b *fixture) selects(f failures.Filter) bool {
	b.t.Helper()
	page, err := b.List(b.ctx, f, failures.ListOptions{})
	require.NoError(b.t, err)
	return len(page.Messages) > 0
}

func TestAsShownSelectsOnlyWhatIsShownThatWay(t *testing.T) {
	b := newFixture(t, failures.Config{})
	f := failure("1", forGood)
	f.Error = "Größe: column \"carrier\" of order 4711:\n\tunknown currency \"EURO\""
	f.Message.Key = []byte("\x00k")
	f.Message.Body = []byte(`{"cents":125,"shop":"AT\u0026T","note":"a b"}`)
	b.setAside(subscriber, f)

	for _, f := range []failures.Filter{
		{ErrorContains: "column carrier of order *: unknown currency *"},
		{ErrorContains: `4711:\n\tunk…`},
		{ErrorContains: "GRÖßE: Column Carrier", IgnoreCase: true},
		{BodyContains: `  "cents": 125,`},
		{BodyContains: "AT&T"},
		{Key: `\x00k`},
	} {
		require.False(t, b.selects(f), "%+v", f)
		f.AsShown = true
		require.True(t, b.selects(f), "%+v", f)
	}
	for _, f := range []failures.Filter{
		{ErrorContains: `currency "EUR"`}, {ErrorContains: "order 471:"}, {ErrorContains: "* currency"}, {ErrorContains: "Column carrier"},
		{ErrorContains: "order .*"}, {ErrorContains: " 711"},
		{BodyContains: `"cents": 12,`}, {BodyContains: " 25"}, {BodyContains: `"ab"`}, {BodyContains: `"Cents": 125`, IgnoreCase: true},
		{Key: `\x00`},
	} {
		f.AsShown = true
		require.False(t, b.selects(f), "%+v", f)
	}
}

// No text makes PostgreSQL reject the expression, and AsShown never selects less.
func FuzzAsShown(f *testing.F) {
	for _, text := range []string{`\`, "(?i)[a-", "***=", "\\x00\xff\x00", "… …", "a\x01_\x7f"} {
		f.Add(text)
	}
	for _, unit := range []string{"ab ", "a * ", `":[,`, "ä…", "é"} {
		f.Add(strings.Repeat(unit, (2<<10)/len(unit)))
	}
	b := newFixture(f, failures.Config{})
	b.setAside(subscriber, failure("same", forGood), failure("other", forGood))
	b.MustExec(f, "update %s.failed_messages set message_key = 'k'")
	f.Fuzz(func(t *testing.T, text string) {
		valid := pgtext.Sanitize(text)
		const update = "update %s.failed_messages set error = $1, message_type = $1, message_key = $2, body = $2 where message_id = 'same'"
		_, err := b.Exec(t.Context(), b.SQL(update), valid, []byte(text))
		require.NoError(t, err)
		_, err = b.Exec(t.Context(), b.SQL("update %s.failed_messages set body = $1 where message_id = 'other'"), []byte(text[len(text)/2:]))
		require.NoError(t, err)
		for _, one := range []failures.Filter{{BodyContains: text}, {Key: text}, {ErrorContains: valid}, {Type: valid}} {
			one.AsShown = true
			one.IgnoreCase = true
			page, err := b.List(t.Context(), one, failures.ListOptions{})
			require.NoError(t, err)
			require.NotEmpty(t, page.Messages)
		}
	})
}
