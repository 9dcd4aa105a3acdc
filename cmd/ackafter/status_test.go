package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/heartbeat"
	"github.com/ackafter/ackafter/internal/operator/operatortest"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/servers"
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
