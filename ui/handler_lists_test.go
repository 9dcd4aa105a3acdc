package ui_test

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/ui"
)

var failed = flag.Int("failed", 100_000, "how many failed messages BenchmarkFirstPage has")

// kinds returns n errors of different patterns.
func kinds(n int) []string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = fmt.Sprintf(`book payment #: the ledger %c%c has no account "acct-#"`, 'a'+i/26, 'a'+i%26)
	}
	return texts
}

func TestListsAreTruncatedOrPaginated(t *testing.T) {
	s := openSite(t)
	s.Fill("billing", 600, kinds(300)...)
	page := s.get(200, "")
	require.Equal(t, failures.MaxGroups, strings.Count(page, "such as"))
	require.Contains(t, page, "200 largest groups")
	require.Contains(t, s.get(200, "retry-all"), "Retry 600 messages?")

	first := s.get(200, "messages?type=order.placed")
	require.Contains(t, first, "payment 551:")
	require.NotContains(t, first, "payment 550:")
	require.Contains(t, s.get(200, find(first, `rel="next" href="(.*?)"`)), "payment 550:")
	require.Contains(t, s.get(200, "messages?type=other"), "No failed message matches")
	require.Contains(t, s.get(200, "messages?since=2999-01-01"), "is in the future")
}

func TestListsShowTheKeyOfEachMessage(t *testing.T) {
	s := openSite(t)
	cases := []struct{ subscriber, key, cell string }{
		{"billing", "acct-7", "<code>acct-7</code>"},
		{"binary", "\x00\xff<b>", `<code>\x00\xff&lt;b&gt;</code>`},
		{"long", strings.Repeat("é", 5000), "<code>" + strings.Repeat("é", 80) + "…</code>"},
		{"keyless", "", "-"},
	}
	for _, c := range cases {
		m := operatortest.Payment("m1", "{}")
		m.Key = []byte(c.key)
		s.SetAside(c.subscriber, m, consumer.ReasonFailed, "no")
	}
	requireKeys := func(path string) {
		page := s.get(200, path)
		for _, c := range cases {
			require.Regexp(t, regexp.QuoteMeta(c.cell)+`\s*<td class="subscriber"><span>`+c.subscriber, page)
		}
	}
	requireKeys("messages")
	s.post(303, "discard-all?reason=failed", "", "note=obsolete")
	requireKeys("discarded")
}

// BenchmarkFirstPage renders 50 failure groups, before and after a vacuum.
func BenchmarkFirstPage(b *testing.B) {
	s := newSite(b, pgtest.New(b), ui.Config{Actor: onCallActor})
	s.MustExec(b, "alter table %s.failed_messages set (autovacuum_enabled = false)")
	s.Fill("billing", *failed, kinds(50)...)
	measure := func(b *testing.B) {
		b.ReportAllocs()
		var took []time.Duration
		for b.Loop() {
			began := time.Now()
			require.Equal(b, 50, strings.Count(s.get(200, ""), "such as"))
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		b.ReportMetric(took[0].Seconds()*1000, "best-ms")
		b.ReportMetric(took[len(took)/2].Seconds()*1000, "median-ms")
	}
	b.Run("fresh", measure)
	s.MustExec(b, "vacuum analyze %s.failed_messages")
	b.Run("vacuumed", measure)
}
