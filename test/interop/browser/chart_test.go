package browser

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// hourlyMessages are one message an hour, of which one has failed and one has waited for four minutes.
const hourlyMessages = `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
values ('billing', 'a', 'runner', 'shop', 7, '', 'running', now() + interval '1 h', '{"state": "running", "lag": {"messages": 0}}');
insert into %s.worker_activity (minute, subscriber_id, handled, failed, partition_lag_seconds, queue_lag, delay_seconds)
select date_trunc('minute', now()) - i * interval '1 h', 'billing', (i <> 5)::int, (i = 5)::int, 0, 0, case when i = 9 then 240 end
from generate_series(1, 22) i`

func quietService(t *testing.T, b *tab) {
	b.MustExec(t, hourlyMessages)
	b.open(b.home + "/overview")
	b.requireText("#throughput", "Messages per 30 minutes")
	bars := b.MustElements("#throughput a rect:first-of-type")
	require.Len(t, bars, 22)
	for _, bar := range bars {
		require.Equal(t, "50%", *bar.MustAttribute("y"))
	}
	require.Equal(t, "4m", b.MustElement("#delay text").MustProperty("textContent").Str())
	b.requireText("#lag", "no lag")
	b.screenshot("quiet", "light")
}
