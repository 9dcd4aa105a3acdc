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
	assert.Regexp(t, `invoices\s+warning\s+billing\s+\d+d ago\s+1 \(failing\)\s+in 5h\s+2\s+<b>recount</b>\s+stopped\s+\S+\s+unknown\s+0\s+not running\s+0`, b.MustElement("#jobs").MustText())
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

// afterIncident has a consumer of a job that was killed 30 s ago. The consumer mail crashed twice, ran for five minutes,
// and has just been restarted.
const afterIncident = `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, started_at, seen_at, report)
select name, pid, 'runner', 'shop', pid, '', state, now() - began * interval '1 s', now() - seen * interval '1 s',
	jsonb_build_object('state', state, 'next_seconds', 2)
from (values ('jobs', 1, 'running', 3600, 30), ('mail', 2, 'running', 500, 480), ('mail', 3, 'running', 470, 450),
	('mail', 4, 'stopped', 440, 10), ('mail', 5, 'running', 5, -3600)) w (name, pid, state, began, seen);
insert into %s.processed_messages (subscriber_id, message_id, processed_at) values ('jobs', 'earlier', now() - interval '1 h');
insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, next_tick) values ('jobs', 'invoices', now(), '1 h', now() + '5 h')`

func overviewAgrees(t *testing.T, b *tab) {
	b.MustExec(t, afterIncident)
	b.open(b.home + "/overview")
	b.requireText("#findings", "no worker is running")
	assert.Regexp(t, `invoices\s+stopped`, b.MustElement("#jobs").MustText())
	assert.Len(t, b.MustElements("#findings .critical, #findings .warning"), 1, "the crashes of mail have ended")

	b.follow("^Workers")
	b.follow("Retire…")
	b.follow("^Retire")
	b.requireText("main", "An operator has retired it")
	b.follow("Overview")
	assert.Regexp(t, `jobs\s+retired`, b.MustElement("#subscribers").MustText())
	assert.Regexp(t, `invoices\s+stopped`, b.MustElement("#jobs").MustText())
	b.MustElement("#headline.ok")
}

// laggingWithAnOrphan has a lag of 600 messages for ten minutes, and a charge whose request has not committed.
const laggingWithAnOrphan = `insert into %s.worker_activity (minute, subscriber_id, handled, failed, partition_lag_seconds, queue_lag)
select date_trunc('minute', now()) - i * interval '1 min', 'billing', 50, 0, 0, 600 from generate_series(2, 11) i;
insert into %s.processed_messages (subscriber_id, message_id) values ('billing', 'earlier');
update %s.steps set state = 'done', result = '"ch_1"', finished_at = started_at, used_by = '[]',
	origin_tenant = 'alice', origin_name = 'pay', origin_id = 'lost-request', origin_expires_at = now() + interval '1 day'`

func pagesWithData(t *testing.T, b *tab) {
	b.AddPending("stripe")
	b.MustExec(t, laggingWithAnOrphan)
	b.open(b.home + "/overview")
	assert.Len(t, b.MustElements("#lag a rect:first-of-type"), 10)
	assert.Contains(t, b.MustElement("#lag a title").MustProperty("textContent").Str(), "600")
	b.follow("Incoming webhooks")
	assert.Regexp(t, `stripe\s+1\s+.*absent`, b.MustElement("table").MustText())
	b.follow("Requests and steps")
	assert.Regexp(t, `stripe\s+POST /orders`, b.MustElement("table").MustText())
	assert.Regexp(t, `lost-request\s+pay\s+alice`, b.MustElement("#orphans table").MustText())
	b.screenshot("requests", "light")
}
