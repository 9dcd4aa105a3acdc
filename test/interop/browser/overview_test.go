package browser

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/consumer"
)

const busyService = `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
select name, name, kind, 'host', 1, '', 'running', now(), jsonb_build_object('state', 'running', 'next_seconds', 3600,
	'rate', 12345, 'succeeded_seconds', 3000, 'recent_failed', failed, 'lag', '{"messages": 1234567}'::jsonb)
from (values ('billing', 'runner', 0), ('warehouse-reservations-europe', 'runner', 50), ('ackafter.outbox/notifications', 'dispatcher', 0))
	w (name, kind, failed);
insert into %s.outbox (shard, destination, created_at, id, aggregatetype, type)
select 0, 'notifications', now() - interval '90 min', i, 't', '' from generate_series(1, 12000) i;
insert into %s.pauses (subscriber_id, topic, reason, actor) values ('ackafter.outbox/notifications', '', 'maintenance', 'on-call')`

func wideTables(t *testing.T, b *tab) {
	b.MustExec(t, busyService)
	b.open(b.home + "/overview")
	b.requireText("#destinations", "12,000")
	for _, width := range []int{1024, 1220, 1280} {
		b.MustSetViewport(width, 720, 1, false)
		overflow := b.MustEval(`() => Math.max(...[...document.querySelectorAll(".table")].map((e) => e.scrollWidth - e.clientWidth))`)
		assert.Zero(t, overflow.Int(), "at a width of %d px", width)
		b.screenshot(fmt.Sprint("overview-", width), "light")
	}
}

const periodicJobs = `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, next_tick, skipped, warn_until) values
	('billing', 'invoices', now() + '1 h', '1 h', now() + '330 min', '{2025-01-14T06:00:00Z,2025-01-15T06:00:00Z}', now() + '1 day'),
	('warehouse-reservations-europe', '<b>recount</b>', now() - interval '1 day', '1 h', null, null, null);
insert into %s.processed_messages (subscriber_id, message_id) values ('billing', 'invoices-2025-01-13T06:00:00Z')`

func jobsTable(t *testing.T, b *tab) {
	const failedTick = "invoices-2025-01-16T06:00:00Z"
	b.MustExec(t, periodicJobs)
	b.SetAside("billing", &consumer.Message{ID: failedTick, Topic: "invoices", Key: []byte("invoices")}, consumer.ReasonPermanent, "no exchange rate")
	b.open(b.home + "/overview")
	b.requireText("#findings", "job invoices")
	assert.Regexp(t, `invoices\s+warning\s+billing\s+\d+d ago\s+1\s+in 5h\s+2\s+<b>recount</b>\s+stopped\s+\S+\s+unknown\s+0\s+not running\s+0`, b.MustElement("#jobs").MustText())
	b.requireText(`#jobs [title="2025-01-13 06:00:00 UTC"]`, "ago")
	for _, width := range []int{390, 1024, 1280} {
		b.MustSetViewport(width, 720, 1, false)
		height := func(table string) int { return b.MustElement(table + " tbody tr").MustProperty("offsetHeight").Int() }
		assert.LessOrEqual(t, height("#jobs"), height("#subscribers"), "at a width of %d px", width)
		overflow := b.MustElement("#jobs").MustParent().MustEval(`() => this.scrollWidth - this.clientWidth`)
		assert.Zero(t, overflow.Int(), "at a width of %d px", width)
		b.screenshot(fmt.Sprint("jobs-", width), "light")
	}
	b.open(b.MustElement(`#jobs [data-label="Unfinished"] a`).MustProperty("href").Str())
	b.requireText("main", "no exchange rate")
}
