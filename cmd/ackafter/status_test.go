package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/ui"
)

func TestStatusCommandsThroughPgBouncer(t *testing.T) {
	s := newShell(t, pgtest.New)
	bouncer, err := servers.StartPgBouncer(t.Context(), t.TempDir(), pgtest.URL(t), servers.PgBouncerConfig{PoolSize: 1})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
	s.env["DATABASE_URL"] = bouncer.URL()
	parts := []string{"outbox", "webhooks", "requests", "steps"}
	for _, part := range parts {
		require.JSONEq(t, `{"rows": [], "truncated": false}`, s.run(0, part+" --json"))
	}
	s.AddPending("orders\x1b")
	for _, part := range parts {
		require.Regexp(t, `\norders\\x1b .* 3h ago`, s.run(0, part))
	}
	s.requireOutput(0, "webhooks status --json", `"worker": "absent"`)
}

// addWorker stores the heartbeat of a runner of billing. seen is relative to now.
func (s *shell) addWorker(host, seen string, report heartbeat.Report) {
	encoded, err := json.Marshal(report)
	require.NoError(s.t, err)
	s.MustExec(s.t, `insert into %s.workers (subscriber_id, id, kind, host, pid, version, started_at, seen_at, state, report)
values ('billing', $1::text, 'runner', $1, 7, $1, now() - interval '1 day', now() + $2::text::interval, $3, $4::text::jsonb)`,
		host, seen, report.State, string(encoded))
}

func TestStatusShowsDuplicatesOnceTheyAreMostMessages(t *testing.T) {
	s := newShell(t, pgtest.New)
	worker := func(host string, handled, duplicates int64) {
		s.addWorker(host, "1 min", heartbeat.Report{Sample: heartbeat.Sample{State: "running", Handled: handled, Duplicates: duplicates}})
	}
	worker("a", 100, 50)
	require.NotContains(t, s.run(0, "status"), "Duplicates")

	worker("b", 100, 100)
	s.requireOutput(0, "status", "billing have skipped 150 of 200 messages (75%)")
	s.requireOutput(0, "status", "Nothing needs attention")
}

func TestStatusDistinguishesHowWorkersEnded(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, "insert into %s.processed_messages values ('billing', 'm1', now() - interval '1 hour')")
	require.Regexp(t, `billing +unknown +unknown`, s.run(0, "status"), "a worker without heartbeats is not dead")

	s.addWorker("stopped", "-2 min", heartbeat.Report{Sample: heartbeat.Sample{State: heartbeat.Stopped}})
	s.requireOutput(3, "status", "on stopped (pid 7), was shut down 2m ago")
	s.addWorker("killed", "-1 min", heartbeat.Report{Sample: heartbeat.Sample{State: "running"}})
	s.requireOutput(3, "status", "without shutting down")
	s.requireOutput(3, "status --json", `"code": "no_workers"`)

	s.run(0, "retire billing")
	s.requireOutput(0, "status", "Nothing needs attention")
}

func TestStatusShowsBlockedMessagesAndTheLastSuccess(t *testing.T) {
	s := newShell(t, pgtest.New)
	succeeded := (3*time.Hour + time.Minute).Seconds()
	s.addWorker("a", "0 s", heartbeat.Report{Sample: heartbeat.Sample{State: "running"}, NextSeconds: 3600, SucceededSeconds: &succeeded})
	s.MustExec(t, `with claimed as (insert into %s.processed_messages (subscriber_id, message_id)
	select 'billing', i from generate_series(1, 7) i returning subscriber_id, message_id)
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, message_type, topic, header_keys, header_values, position)
select subscriber_id, message_id, 'behind', '', 0, '', '', '{}', '{}', '' from claimed`)
	require.Regexp(t, `BLOCKED +LAST SUCCESS\nbilling .* 7 +3h ago`, s.run(0, "status"))
	s.requireOutput(0, "status --json", `"last_success": "`)
}

func TestStatusAddsUpASharedQueueOnce(t *testing.T) {
	s := newShell(t, pgtest.New)
	for host, own := range map[string]int64{"a": 250, "b": 50} {
		lag := &heartbeat.Lag{Messages: 1000 + own, Shared: true, Own: own}
		s.addWorker(host, "1 hour", heartbeat.Report{Sample: heartbeat.Sample{State: "running", Lag: lag}})
	}
	s.requireOutput(0, "status --json", `"lag": 1300`)
}

func TestPausingAnUnknownSubscriberListsTheKnownOnes(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addWorker("a", "1 hour", heartbeat.Report{})
	s.requireOutput(1, "pause biling --reason typo", `the known subscribers are ["billing"]`)
	s.requireOutput(2, "pause billing", "needs --reason")
	s.requireOutput(2, "pause billing --reason why --topic=", "not empty")
	require.Zero(t, s.Int(t, "select count(*) from %s.pauses"))
}

func TestHostsAndReasonsAreEscaped(t *testing.T) {
	s := newShell(t, pgtest.New)
	const text = operatortest.Controls
	call := &heartbeat.Call{MessageID: text, Seconds: 60}
	s.addWorker(text, "1 hour", heartbeat.Report{Sample: heartbeat.Sample{State: "paused", Reason: text, StateSeconds: 60, Longest: call}, Hung: call})
	for _, out := range []string{
		s.run(3, "pause billing --wait 1s", "--reason", text, "--actor", text, "--topic", text),
		s.run(3, "status --workers"), s.run(3, "status --json"), s.run(0, "check"), s.run(0, "history"), s.run(1, "retire billing"),
	} {
		require.Contains(t, out, `\u009b\u202e`)
		require.False(t, strings.ContainsAny(out, "\x1b\u009b\u202e\r"), "%q", out)
	}
}

func TestOperatorCancelsAScheduledEvent(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, type)
select now() + interval '1 h', 0, id, 't', '' from unnest(array['remind-7', 'other']) id`)
	s.requireOutput(2, "outbox cancel remind-7", "needs --note")
	s.run(2, "outbox cancel --note paid")
	s.requireOutput(0, "outbox cancel remind-7 --note paid", "will not be published")
	s.requireOutput(1, "outbox cancel remind-7 --note paid", "no scheduled event has this ID")
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.outbox_scheduled"))
	require.Regexp(t, `cancel .*remind-7.*paid`, s.run(0, "history"))
}

func TestRetireKeepsAPause(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addWorker("a", "-2 min", heartbeat.Report{Sample: heartbeat.Sample{State: heartbeat.Stopped}})
	s.requireOutput(0, "check --uses viewer", "no worker is running")
	s.run(0, "pause billing --reason migration")
	require.Regexp(t, `billing +paused`, s.run(0, "status"), "the pause explains why no worker runs")
	s.run(0, "retire billing")
	s.MustExec(t, "update %s.pauses set paused_at = now() - interval '2 h'")
	s.requireOutput(3, "status", "2h ago: migration")
}

func TestPauseOfATopicHidesOnlyItsOwnRetries(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("billing", 1, "declined")
	s.MustExec(t, `update %s.failed_messages set topic = 'payments', next_attempt_at = now() - interval '1 h';
insert into %s.pauses (subscriber_id, topic, reason, actor) values ('billing', 'refunds', '', '')`)
	s.requireOutput(3, "status", "a retry has been due")
	s.MustExec(t, "update %s.pauses set topic = 'payments'")
	s.run(0, "status")
}

func TestMessagePostponedBeforeAnotherWithItsKeyIsReported(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.SetAside("billing", operatortest.Payment("refund", "{}"), consumer.ReasonWaiting, "no payment yet")
	s.SetAside("billing", operatortest.Payment("payment", "{}"), consumer.ReasonBehind, "")
	s.MustExec(t, `update %s.failed_messages set message_key = convert_to(message_id, 'UTF8'), failed_at = now() - interval '45 s',
	next_attempt_at = case when reason = 'waiting' then now() + interval '1 h' end`)
	s.run(0, "status")
	s.MustExec(t, "update %s.failed_messages set message_key = 'order-7'")
	s.requireOutput(3, "status", `"refund" is postponed, and "payment" with the same key has waited behind it`)
}

func TestEveryToolDoubtsThePauseOfAnUnreadTopic(t *testing.T) {
	s := newShell(t, pgtest.New)
	kafka := heartbeat.Sample{Streams: []string{"orders/0"}, StreamCount: 1}
	webhooks := heartbeat.Sample{Subscriptions: []string{`webhook "shop" in db`}}
	for _, c := range []struct {
		reads         heartbeat.Sample
		topic, caveat string
		code          int
		offered       string
	}{
		{kafka, "orders", "", exitOK, `<option value="orders">`},
		{kafka, "order.placed", "no worker reads the topic", 3, `<option value="orders">`},
		{webhooks, "orders/paid", "no worker reads the topic", exitOK, `<option value="shop">`},
		{heartbeat.Sample{}, "payment.*", "looks like a wildcard", exitOK, "cannot be checked"},
		{heartbeat.Sample{}, "payment.booked", "cannot be checked", exitOK, "cannot be checked"},
	} {
		s.MustExec(t, "delete from %s.workers; delete from %s.pauses")
		c.reads.State = "running"
		s.addWorker("a", "1 hour", heartbeat.Report{Sample: c.reads, Obeys: []string{c.topic}})
		require.Contains(t, s.page("pause?subscriber=billing"), c.offered)

		var stderr strings.Builder
		args := []string{"pause", "billing", "--reason", "why", "--topic", c.topic}
		require.Equal(t, c.code, run(t.Context(), process{nil, io.Discard, &stderr, s.getenv}, args), &stderr)
		for _, output := range []string{stderr.String(), s.run(exitOK, "status"), s.page("workers")} {
			require.Contains(t, output, c.caveat)
			require.Equal(t, c.caveat != "", strings.Contains(output, "no worker reads") || strings.Contains(output, "cannot be checked"), output)
		}
	}
}

func TestPauseOfATopicSucceedsWhileTheOutboxIsLocked(t *testing.T) {
	s := newShell(t, pgtest.New)
	sample := heartbeat.Sample{State: "running", Streams: []string{"orders/0"}, StreamCount: 1}
	s.addWorker("a", "1 hour", heartbeat.Report{Sample: sample, Obeys: []string{"orders"}})
	tx, err := s.Pool.Begin(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback(t.Context())) }()
	_, err = tx.Exec(t.Context(), "lock table "+s.Schema+".outbox")
	require.NoError(t, err)

	s.run(exitOK, "pause", "billing", "--reason", "why", "--topic", "orders")
}

// request sends a request to the web UI.
func (s *shell) request(method, path, form string) *httptest.ResponseRecorder {
	s.t.Helper()
	if s.web == nil {
		var err error
		s.web, err = ui.New(s.Pool, ui.Config{Schema: s.Schema, Actor: func(*http.Request) string { return "on-call" }})
		require.NoError(s.t, err)
	}
	w := httptest.NewRecorder()
	r := httptest.NewRequest(method, "/"+path, strings.NewReader(form))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	s.web.ServeHTTP(w, r)
	return w
}

// page returns the HTML of a page of the web UI.
func (s *shell) page(path string) string {
	s.t.Helper()
	w := s.request(http.MethodGet, path, "")
	require.Equal(s.t, http.StatusOK, w.Code, "%s: %s", path, w.Body)
	return w.Body.String()
}
