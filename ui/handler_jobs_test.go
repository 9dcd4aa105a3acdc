package ui_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/app/periodic"
)

func TestEachJobIsMarkedWithItsState(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, skipped, warn_until) values
	('jobs', 'frequent', now() + '1 h', '1 h', array[now()], null),
	('jobs', 'nightly', now() + '1 h', '1 h', array[now()], now() + '1 day'),
	('jobs', 'held', now() + '1 h', '1 h', '{}', null),
	('jobs', 'removed', now() - interval '1 day', '1 h', '{}', null);
insert into %s.pauses (subscriber_id, topic, reason, actor) values ('jobs', 'held', 'repair', 'on-call')`)
	page := s.get(200, "overview")
	for job, want := range map[string]string{"frequent": "skipped", "nightly": "warning", "held": "paused", "removed": "stopped"} {
		require.Equal(t, want, find(page, `"main">`+job+`\s+<td><span class="tag (\w+)">`), job)
	}
}

func TestSkippedOrDismissedTickIsExplained(t *testing.T) {
	s := openSite(t)
	ticks := []time.Time{time.Date(2025, 1, 1, 6, 0, 0, 0, time.UTC)}
	s.MustExec(t, `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up, skipped)
values ('jobs', 'report', now(), '1 h', $1)`, ticks)
	requireCause := func(status int, path, cause string) {
		t.Helper()
		page := s.get(status, path+"id=report-2025-01-01T06:00:00Z")
		require.Contains(t, page, cause)
		require.NotContains(t, page, "dead-letter")
	}
	requireCause(404, "find?", "skipped this tick")
	requireCause(404, "message?subscriber=jobs&", "skipped this tick")

	dismissal := periodic.Decision{Schema: s.Schema, Consumer: "jobs", Job: "report", Ticks: ticks, Action: periodic.Dismiss}
	_, err := dismissal.Apply(t.Context(), s.Pool)
	require.NoError(t, err)
	requireCause(404, "find?", "dismissed this tick")
	requireCause(200, "message?subscriber=jobs&", "dismissed this tick")
}

func TestOnlyADoubtfulPauseOfATopicIsAWarning(t *testing.T) {
	s := openSite(t)
	s.MustExec(t, `insert into %s.periodic_jobs (subscriber_id, name, written_until, catch_up) values ('jobs', 'invoices', now(), '1 h')`)
	for _, c := range []struct{ subscriber, topic, class, caveat string }{
		{"jobs", "invoices", "", ""},
		{"jobs", "invoice", "notice warning", "no job is named"},
		{"billing", "invoices", "quiet", "cannot be checked"},
		{"billing", "order.*", "notice warning", "wildcard"},
	} {
		s.MustExec(t, `delete from %s.pauses`)
		s.MustExec(t, `insert into %s.pauses (subscriber_id, topic, reason, actor) values ($1, $2, 'repair', 'on-call')`, c.subscriber, c.topic)
		page := s.get(200, "workers")
		if c.caveat == "" {
			require.NotContains(t, page, "The pause is stored, but")
			require.NotContains(t, s.get(200, "overview"), "cannot be checked")
			continue
		}
		require.Regexp(t, `<p class="`+c.class+`"[^>]*>The pause is stored, but .*`+c.caveat, page)
	}
}
